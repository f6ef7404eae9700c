import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, it } from "node:test";
import { createManualClock, type ManualClock } from "#test/support/manual-clock.ts";
import { createTrustedCluster, type TrustedCluster } from "#test/support/trust-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { strictTasks } from "#test/support/strict-tasks.ts";
import { createCertificateRenewer, type CertificateRenewer } from "./certificate-renewer.ts";
import { issueNodeCertificate } from "./certificates.ts";
import { planRenewal } from "./plan-renewal.ts";
import {
  readIntactTrustMaterial,
  readTrustMaterial,
  trustFilesIn,
  writeTrustMaterial,
  type TrustMaterial,
} from "./trust-material.ts";
import { readCertificateRequest } from "./x509.ts";

const DAY_MS = 24 * 3_600_000;

describe("a certificate is renewed", () => {
  let clock: ManualClock;
  let cluster: TrustedCluster;
  let material: TrustMaterial;
  let renewer: CertificateRenewer;
  let failures: number;
  let isClusterDown: boolean;
  let issuerAheadMs: number;
  let saved: TrustMaterial[];

  beforeEach(async () => {
    clock = createManualClock();
    cluster = await createTrustedCluster("c", clock.now());
    failures = 0;
    isClusterDown = false;
    issuerAheadMs = 0;
    saved = [];
    await hold(90 * DAY_MS);
  });
  afterEach(() => renewer.stop());

  /** The node has such a certificate, and gets others like it. */
  async function hold(lifetimeMs: number): Promise<void> {
    material = await cluster.node("node-1", lifetimeMs);
    renewer = createCertificateRenewer({
      material,
      clock,
      tasks: strictTasks(),
      random: () => 0,
      renew: async (requestPem) => {
        if (isClusterDown) throw new Error("nobody answers");
        const publicKey = await readCertificateRequest(requestPem);
        const { clusterId, authority } = cluster;
        const options = {
          clusterId,
          authority,
          publicKey,
          nowMs: clock.now() + issuerAheadMs,
          lifetimeMs,
          nodeId: "node-1",
          addresses: [],
        };
        return { certificatePem: await issueNodeCertificate(options), authoritiesPem: authority.certificatePem };
      },
      save: async (next) => void saved.push(next),
      onFailure: () => void failures++,
    });
    renewer.start();
  }

  it("after two thirds of its lifetime, with a new key, which is stored", async () => {
    await clock.advance(59 * DAY_MS);
    assert.equal(renewer.material, material);
    await clock.advance(1.5 * DAY_MS);
    await waitFor("a new certificate", () => renewer.material !== material);
    assert.deepEqual(saved, [renewer.material]);
    assert.notEqual(renewer.material.privateKeyPem.reveal(), material.privateKeyPem.reveal());
    const { validToDate } = new X509Certificate(renewer.material.certificatePem);
    assert.ok(validToDate.getTime() > clock.now() + 89 * DAY_MS);
  });

  it("as often if it is valid for years, because the node learns of new authorities with it", async () => {
    await renewer.stop();
    await hold(3_000 * DAY_MS);
    await clock.advance(61 * DAY_MS);
    await waitFor("a new certificate", () => renewer.material !== material);
  });

  it("within minutes if the clock was set ahead and the certificate has expired", async () => {
    clock.setTime(clock.now() + 200 * DAY_MS);
    await clock.advance(300_000);
    await waitFor("a new certificate", () => renewer.material !== material);
    const { validToDate } = new X509Certificate(renewer.material.certificatePem);
    assert.ok(clock.now() < validToDate.getTime());
  });

  it("as often if it was issued while the clock was a year ahead", async () => {
    const rightMs = clock.now();
    clock.setTime(rightMs + 365 * DAY_MS);
    await clock.advance(300_000);
    await waitFor("a certificate from the future", () => saved.length === 1 && clock.pending > 0);
    clock.setTime(rightMs);
    await clock.advance(61 * DAY_MS);
    await waitFor("a good certificate", () => saved.length === 2);
  });

  it("rarely while the clock of this machine is months ahead of that of the cluster", async () => {
    issuerAheadMs = -200 * DAY_MS;
    clock.setTime(clock.now() - issuerAheadMs);
    await clock.advance(3_600_000);
    await waitFor("a new certificate", () => saved.length > 0);
    assert.ok(saved.length <= 13, `${saved.length} renewals in an hour`);
  });

  it("later if the server that issues the new one has lost the date; the old one stays in use", async () => {
    issuerAheadMs = -20_000 * DAY_MS;
    await clock.advance(61 * DAY_MS);
    await waitFor("an attempt", () => failures > 0);
    assert.equal(renewer.material, material);
    issuerAheadMs = 0;
    await clock.advance(3_600_000);
    await waitFor("a new certificate", () => saved.length === 1);
  });

  it("later if the cluster cannot be reached; the old one stays in use", async () => {
    isClusterDown = true;
    await clock.advance(60 * DAY_MS);
    await waitFor("two attempts", async () => {
      await clock.advance(1_000);
      return failures >= 2;
    });
    assert.equal(renewer.material, material);
    isClusterDown = false;
    await waitFor("a new certificate", async () => {
      await clock.advance(1_000);
      return saved.length === 1;
    });
  });
});

it("certificates that were created together are not renewed together", () => {
  const certificate = { holder: "node", expireTimeMs: 90 * DAY_MS } as const;
  assert.equal(planRenewal(certificate, 0, 0), 60 * DAY_MS);
  assert.equal(Math.round(planRenewal(certificate, 1, 0) / DAY_MS), 51);
  assert.equal(planRenewal(certificate, 0, 200 * DAY_MS), 0);
});

describe("a node's key and certificate on disk", () => {
  let directory: string;
  beforeEach(async () => void (directory = await mkdtemp(join(tmpdir(), "blixard-trust-"))));
  afterEach(() => rm(directory, { recursive: true }));

  it("are readable only by its user, and unchanged when they are read again", async () => {
    const files = trustFilesIn(join(directory, "trust"), "node");
    assert.equal(await readTrustMaterial(files), undefined);
    const material = await (await createTrustedCluster("c")).node("node-1");
    await writeTrustMaterial(files, material);
    for (const path of [files.identityFile, files.authoritiesFile])
      assert.equal((await stat(path)).mode & 0o777, 0o600);
    assert.equal((await stat(files.directory)).mode & 0o777, 0o700);
    const read = await readTrustMaterial(files);
    assert.deepEqual(
      { ...read, privateKeyPem: read?.privateKeyPem.reveal() },
      { ...material, privateKeyPem: material.privateKeyPem.reveal() },
    );
  });

  it("are refused if they do not match", async () => {
    const files = trustFilesIn(directory, "node");
    const cluster = await createTrustedCluster("c");
    const one = await cluster.node("node-1");
    const two = await cluster.node("node-1");
    await writeTrustMaterial(files, { ...one, certificatePem: two.certificatePem });
    await assert.rejects(readTrustMaterial(files), { code: "DATA_DIRECTORY_CORRUPT" });
    await writeTrustMaterial(files, one);
    for (const file of [files.authoritiesFile, files.identityFile]) {
      await writeFile(file, "");
      await assert.rejects(readTrustMaterial(files), { code: "DATA_DIRECTORY_CORRUPT" });
      assert.equal(await readIntactTrustMaterial(files), undefined);
    }
  });
});
