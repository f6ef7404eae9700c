import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { createServer } from "node:tls";
import { test } from "node:test";
import { parseConfig } from "#config/config.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createTrustedCluster } from "#test/support/trust-fixtures.ts";
import { issueNodeCertificate } from "#trust/certificates.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import { identityOptions } from "#trust/tls-options.ts";
import { trustFilesIn, writeTrustMaterial, type TrustMaterial } from "#trust/trust-material.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { refuseCopy } from "./refuse-copy.ts";

test("a copy of a server is refused while the server answers at the address that the copy knows", async (t) => {
  const dataDir = await createTestFolder("blixard-copy-");
  const { clusterId, authority } = await createTrustedCluster("c");
  const certify = async (nodeId: string): Promise<TrustMaterial> => {
    const { publicKey, privateKeyPem } = createKeyPair();
    const subject = { nodeId, addresses: ["127.0.0.2"] };
    const common = { authority, clusterId, publicKey, nowMs: Date.now() };
    const certificatePem = await issueNodeCertificate({ ...common, ...subject });
    return { certificatePem, privateKeyPem, authoritiesPem: authority.certificatePem };
  };
  const material = await certify("node-3");
  await writeTrustMaterial(trustFilesIn(join(dataDir, "trust"), "node"), material);

  const original = createServer(identityOptions(material)).listen(0, "127.0.0.2");
  t.after(() => original.close());
  await once(original, "listening");
  const { port } = original.address() as AddressInfo;
  const startAt = (host: string): Promise<void> => {
    const environment = { BLIXARD_NODE__BIND: `${host}:${port}`, BLIXARD_NODE__DATA_DIR: dataDir };
    const { config } = parseConfig({ environment, host: { isRoot: false, workingDirectory: "/" } });
    return refuseCopy({ config, nodeId: "node-3", clusterId, clock: createSystemClock() });
  };
  await assert.rejects(startAt("127.0.0.3"), { code: "NODE_ID_TAKEN" });
  await startAt("127.0.0.2");

  original.setSecureContext(identityOptions(await certify("node-4")));
  await startAt("127.0.0.3");
  original.close();
  await once(original, "close");
  await startAt("127.0.0.3");
});
