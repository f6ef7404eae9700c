/** Connections to a collector trust the certificate authorities of the system. A process reads these only once. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { receiverFor } from "#test/support/doctor-scene.ts";
import { loopbackCertificate, loopbackKey } from "#test/support/loopback-certificate.ts";
import { createTestFolder } from "#test/support/test-folder.ts";

const DIAGNOSE = `
  import { diagnose, everySignalTo } from "#test/support/doctor-scene.ts";
  const [endpoint, protocol] = process.argv.slice(1);
  console.log(JSON.stringify((await diagnose({ destinations: everySignalTo({ endpoint, protocol }) })).findings));
  process.exit();`;

test("a collector whose authority only the system knows gets the data, over gRPC and HTTP", async (context) => {
  const receiver = await receiverFor(context, { tls: { certificate: loopbackCertificate, key: loopbackKey } });
  const SSL_CERT_FILE = join(await createTestFolder("blixard-authorities-"), "system.pem");
  await writeFile(SSL_CERT_FILE, loopbackCertificate);
  for (const target of [
    [receiver.httpEndpoint, "http/protobuf"],
    [receiver.grpcEndpoint, "grpc"],
  ]) {
    const before = receiver.requests.length;
    const args = ["--input-type=module", "--eval", DIAGNOSE, ...target];
    const { stdout } = await promisify(execFile)(process.execPath, args, {
      cwd: import.meta.dirname,
      env: { SSL_CERT_FILE },
    });
    assert.equal(stdout, "[]\n");
    assert.ok(receiver.requests.length > before);
  }
});
