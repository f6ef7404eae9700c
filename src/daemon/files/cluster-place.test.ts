import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { parseConfig } from "#config/config.ts";
import { ensureMemberDirectory, markRemoved, memberPathsIn } from "#store/etcd/member/member-files.ts";
import { learnServer, readClusterPlace, readServers, writeServers } from "./cluster-place.ts";

test("a node that has only old addresses of the servers finds them with a new invitation", async (context) => {
  const dataDir = await mkdtemp(join(tmpdir(), "blixard-place-"));
  context.after(() => rm(dataDir, { recursive: true }));
  await learnServer(dataDir, "blx1.a.b.c@10.0.0.1:7001");
  assert.deepEqual(await readServers(dataDir), [], "the only node of a cluster has no servers beside it");
  await writeServers(dataDir, ["10.0.0.1:7001"]);
  await learnServer(dataDir, "blx1.a.b.c@10.9.0.1:7001");
  await learnServer(dataDir, "blx1.a.b.c@10.9.0.1:7001");
  await learnServer(dataDir, "an old token");
  assert.deepEqual(await readServers(dataDir), ["10.9.0.1:7001", "10.0.0.1:7001"]);
});

test("a node that was the only server and was replaced finds the new one with an invitation", async (context) => {
  const dataDir = await mkdtemp(join(tmpdir(), "blixard-place-"));
  context.after(() => rm(dataDir, { recursive: true }));
  const paths = memberPathsIn(dataDir);
  await ensureMemberDirectory(paths);
  await markRemoved(paths);
  await learnServer(dataDir, "blx1.a.b.c@10.0.0.2:7001");
  const { config } = parseConfig({
    environment: { BLIXARD_NODE__DATA_DIR: dataDir },
    host: { isRoot: false, workingDirectory: "/" },
  });
  assert.deepEqual(await readClusterPlace(config, Date.now()), { kind: "agent", servers: ["10.0.0.2:7001"] });
});
