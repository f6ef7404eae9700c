/** A real node uses an S3 endpoint, which gives a project no more reach than egress would. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { temporaryFolder } from "#test/support/archive-scene.ts";
import { aKernel } from "#test/support/image-files.ts";
import { loopbackCertificate } from "#test/support/loopback-certificate.ts";
import { startS3Double } from "#test/support/s3-double.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";

test("a node connects only to endpoints within the reach of their target, and follows no redirect", async (context) => {
  const paths: string[] = [];
  const server = createServer(({ url = "" }, response) => {
    paths.push(url);
    response.writeHead(307, { location: "/moved" }).end();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close());
  const { port } = server.address() as AddressInfo;
  await using node = await TestNode.start({ toml: SIMULATED_NODE });
  async function refusalOf(host: string, ...options: readonly string[]): Promise<string> {
    const environment = {
      AWS_ENDPOINT_URL: `http://${host}:${port}`,
      AWS_ACCESS_KEY_ID: "a",
      AWS_SECRET_ACCESS_KEY: "b",
    };
    const command = ["backup", "target", "create", "s3", "s3://bucket", "--no-encryption", ...options];
    return (await node.cli(command, { environment })).stderr;
  }
  for (const host of ["localhost", "0x7f.1"])
    assert.match(await refusalOf(host, "--reach", "private"), /--reach nodes/);
  assert.match(await refusalOf("10.1.2.3"), /--reach private/);
  assert.match(await refusalOf("[::ffff:127.0.0.1]", "--reach", "nodes"), /metadata service/);
  assert.deepEqual(paths, []);
  assert.match(await refusalOf("localhost", "--reach", "nodes"), /refused a request \(307/);
  assert.ok(paths.length > 0 && paths.every((path: string) => path.startsWith("/bucket")));
});

test("a node backs up over HTTPS with a KMS key and a session token, which a user replaces when it has expired", async (context) => {
  const [bucket, folder] = [await startS3Double(context, "https"), await temporaryFolder(context)];
  let token = "first-token".repeat(500);
  bucket.refuse = ({ method, headers }) => {
    if (headers["x-amz-security-token"] !== token) return [400, "ExpiredToken"];
    const encryption = [
      headers["x-amz-server-side-encryption"],
      headers["x-amz-server-side-encryption-aws-kms-key-id"],
    ];
    return method === "PUT" && encryption.join() !== "aws:kms,alias/backups" ? [403, "AccessDenied"] : undefined;
  };
  await writeFile(`${folder}/ca.pem`, loopbackCertificate);
  await using node = await TestNode.start({
    toml: SIMULATED_NODE,
    environment: { NODE_EXTRA_CA_CERTS: `${folder}/ca.pem` },
  });
  const environment = {
    AWS_ENDPOINT_URL: bucket.endpoint,
    AWS_ACCESS_KEY_ID: "a",
    AWS_SECRET_ACCESS_KEY: "b",
    AWS_SESSION_TOKEN: token,
  };
  async function run(line: string): Promise<void> {
    const { exitCode, stdout, stderr } = await node.cli(line.split(" "), { environment });
    assert.doesNotMatch(stdout + stderr + node.output, /(?:first|second)-token/);
    if (exitCode !== 0) throw new Error(stderr);
  }
  await node.importDisk("disk");
  await run("vm create db --image disk --wait");
  await run(
    "backup target create s3 s3://bucket --no-encryption --reach nodes --sse aws:kms --sse-kms-key-id alias/backups -o json",
  );
  token = "second-token".repeat(500);
  await assert.rejects(run("backup create db --wait"), /have expired[^]*--session-token-file/);
  await writeFile(`${folder}/token`, token);
  await run(`backup target update s3 --session-token-file ${folder}/token`);
  await run("backup create db --wait");
  await run("backup verify db --wait");
  await run("export");
});

test("a backup whose chunks were archived no longer counts as verified, and can be deleted", async (context) => {
  const bucket = await startS3Double(context);
  await using node = await TestNode.start({ toml: SIMULATED_NODE });
  const environment = { AWS_ENDPOINT_URL: bucket.endpoint, AWS_ACCESS_KEY_ID: "a", AWS_SECRET_ACCESS_KEY: "b" };
  async function run(line: string): Promise<string> {
    const { exitCode, stdout, stderr } = await node.cli(line.split(" "), { environment });
    if (exitCode !== 0) throw new Error(stderr);
    return stdout;
  }
  await writeFile(`${node.directory}/kernel`, aKernel(2 ** 20));
  await run(`image import linux --kernel ${node.directory}/kernel`);
  await run("vm create db --image linux --wait");
  await run("backup target create s3 s3://bucket --no-encryption --reach nodes");
  const [, first] = /backup (\S+) of db/.exec(await run("backup create db --wait")) ?? [];
  await run("backup create db --wait");
  await run("backup verify db --wait");
  for (const [key, { body }] of bucket.objects)
    if (key.startsWith("chunks/")) bucket.objects.set(key, { body, refusal: [403, "InvalidObjectState"] });
  await assert.rejects(run("backup verify db --wait"), /BACKUP_ARCHIVED/);
  assert.match(await run("backup list"), / archived$/m);
  assert.match(await run(`backup delete ${first} --yes --wait`), /is deleted; cannot prune.*archive storage/);
});
