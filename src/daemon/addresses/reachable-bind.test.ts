import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { type Config, parseConfig } from "#config/config.ts";
import { JOINED_FILE, writeServers } from "../files/cluster-place.ts";
import { bindWhereClusterReaches, type OwnAddressTowards } from "./reachable-bind.ts";

const token = `blx1.${"A".repeat(43)}.${"0".repeat(12)}.${"A".repeat(22)}`;

test("a node that joins listens where the cluster can reach it, also at later starts", async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "blixard-bind-"));
  t.after(() => rm(directory, { recursive: true }));
  const text = `[node]\ndata_dir = "${directory}"\n`;
  const host = { isRoot: false, workingDirectory: directory };
  const { config } = parseConfig({ file: { path: "node.toml", text }, environment: {}, host });
  const bindOf = ({ node }: Config): string => `${node.bind.host}:${node.bind.port}`;
  const towards: OwnAddressTowards = async (server) => (server.host === "10.0.0.1" ? "10.0.0.2" : undefined);

  assert.equal(bindOf(await bindWhereClusterReaches(config, undefined, towards)), "127.0.0.1:7001", "alone");
  const joining = await bindWhereClusterReaches(config, `${token}@10.0.0.1:7001`, towards);
  assert.equal(bindOf(joining), "10.0.0.2:7001");
  await writeServers(directory, ["10.9.9.9:7001", "10.0.0.1:7001"]);
  assert.equal(bindOf(await bindWhereClusterReaches(config, undefined, towards)), "10.0.0.2:7001");
  await writeServers(directory, ["127.0.0.1:7001"]);
  assert.equal(
    bindOf(await bindWhereClusterReaches(config, undefined)),
    "127.0.0.1:7001",
    "by the machine's own routes",
  );
  await writeServers(directory, []);
  await writeFile(join(directory, JOINED_FILE), "10.0.0.1:7001\n");
  assert.equal(
    bindOf(await bindWhereClusterReaches(config, undefined, towards)),
    "10.0.0.2:7001",
    "as the only server",
  );
});
