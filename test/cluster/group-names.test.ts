/** Real guests reach a group by its name, without a declared service. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { createNetworkLab } from "#test/support/network-lab.ts";
import { importShellImage } from "#test/support/shell-image.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

/** It answers with its host name at two ports. */
const SERVER = "trap exit TERM; for port in 81 8082; do nc -ll -p $port -e hostname & done; wait";

test("a group answers at its names on every port, and keeps its address through a release", async (context) => {
  if (!hasRoot(context)) return;
  await using lab = await createNetworkLab();
  const machine = await lab.addMachine(1);
  await using node = await TestNode.start({ prefix: ["nsenter", `--net=${machine.path}`] });
  await importShellImage(node, "app", { Cmd: ["sh", "-c", SERVER] });
  async function run(line: string): Promise<string> {
    const { exitCode, stdout, stderr } = await node.cli(line.split(" "));
    assert.equal(exitCode, 0, stderr);
    return stdout;
  }
  await run("network create shop");
  await Promise.all([
    run("vm create client --image app --network shop --alias My_Client --wait"),
    run("group create web --image app --count 2 --network shop --alias web_1 --alias api.example.com --wait"),
  ]);
  const exec = async (script: string) => (await node.cli(["vm", "exec", "client", "--", "sh", "-c", script])).stdout;
  const answersOf = async (host: string, port: number): Promise<ReadonlySet<string>> =>
    new Set((await exec(`for i in 1 2 3 4; do nc ${host} ${port} </dev/null; done`)).split("\n").filter(Boolean));

  await waitFor("both members answer", async () => (await answersOf("web", 81)).size === 2);
  const members = await answersOf("web", 81);
  for (const host of ["web.shop.internal", "web_1", "api.example.com"])
    assert.deepEqual(await answersOf(host, 8082), members);
  assert.deepEqual(await answersOf("my_client", 81), new Set(["client"]));
  assert.match(await run("explain connection client web_1:8082"), /^client can reach[^]*is group web/);

  const [, address = ""] = /^Address +(\S+)$/m.exec(await run("group get web")) ?? [];
  await run("service create web --network shop --select group=web --port 80 --target-port 81");
  await run("group update web --count 1 --env VERSION=2 --canary 1s --wait");
  await waitFor("only the new member answers", async () => {
    const answers = await answersOf(address, 81);
    return answers.size === 1 && answers.isDisjointFrom(members);
  });
  // The service has taken the name, and leaves the group its other ports.
  for (const port of [80, 8082]) assert.deepEqual(await answersOf("web", port), await answersOf(address, 81));
  assert.equal((await node.cli(["network", "check", "shop"])).exitCode, 0);
});
