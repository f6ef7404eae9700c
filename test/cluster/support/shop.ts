/** Runs `examples/shop/` on a test cluster, as its README says. */
import assert from "node:assert/strict";
import { readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { startEdgeClient } from "#test/support/edge-client.ts";
import { buildShopImage, SHOP_DIR } from "#test/support/example-images.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { TestCluster } from "./test-cluster.ts";

/** A release boots one emulated guest after another. */
export const RELEASE_TIMEOUT_MS = 20 * 60_000;

/** Resolves when three members serve. From then on, a client sends ten requests a second through all nodes. */
export async function startShop(cluster: TestCluster) {
  // The tests end the leader, and their commands go on.
  const [machine = assert.fail()] = cluster.others(await cluster.leader());
  const file = join(machine.node.directory, "shop.toml");
  const declarations = await readFile(join(SHOP_DIR, "without-database.toml"), "utf8");
  await symlink(await buildShopImage(), join(machine.node.directory, "image"));

  const run = (line: string) => machine.node.cli(line.split(" "), { timeoutMs: RELEASE_TIMEOUT_MS });
  const group = () => machine.client(GroupService).getGroup({ name: "web" });

  /** @param fault a word that the shop does not know gives another good version */
  async function apply(fault: string) {
    await writeFile(file, declarations.replace("=none", `=${fault}`));
    const { exitCode, stdout, stderr } = await run(`apply -f ${file} --wait`);
    return { exitCode, output: stdout + stderr };
  }

  /** Waits until the group has only serving members of this version, and returns them. */
  const settle = (version: number) =>
    waitFor(`three members of version ${version}`, async () => {
      const members = (await group()).status?.members ?? [];
      return members.length === 3 && members.every((one) => one.version === version && one.problem === "") && members;
    });

  const first = await apply("none");
  assert.equal(first.exitCode, 0, first.output);
  const members = await settle(1);
  const urls = cluster.machines.map(({ number }) => `http://${cluster.network.address(number)}`);
  const target = { host: "shop.example.com", urls, requestsPerSecond: 10 };
  const client = startEdgeClient(cluster.network.prefix(machine.number), target);
  for (const { name } of members) await client.hears(name);
  client.answers.length = 0;

  return {
    machine,
    client,
    group,
    apply,
    settle,
    async blixard(line: string): Promise<string> {
      const { exitCode, stdout, stderr } = await run(line);
      assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
      return stdout;
    },
    [Symbol.asyncDispose]: () => client[Symbol.asyncDispose](),
  };
}

export type Shop = Awaited<ReturnType<typeof startShop>>;

export function isFailure(answer: string): boolean {
  return !/ web-v\d+-\w+$/.test(answer);
}
