/** A group of real guests follows its load. Shrinking takes five minutes, so the simulator tests that. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

test("a group grows while its member is busy, and says why", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu" }, async (cluster) => {
    const machine = cluster.machine(1);
    async function blixard(line: string, ...more: string[]): Promise<string> {
      const { exitCode, stdout, stderr } = await machine.node.cli([...line.split(" "), ...more]);
      assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
      return stdout;
    }
    async function servingMembers(count: number) {
      const { members = [] } = (await machine.client(GroupService).getGroup({ name: "web" })).status ?? {};
      return members.length === count && members.every(({ problem }) => problem === "") && members;
    }

    await importDemoImage(machine.node);
    // On a busy machine, a guest that spins gets only a small part of a CPU.
    await blixard("group create web --image demo --max 2 --cpu-target 8");
    const [{ name } = assert.fail()] = await waitFor("the first member", () => servingMembers(1));
    assert.match(await blixard(`vm exec ${name} -- env`), /^OTEL_METRIC_EXPORT_INTERVAL=10000$/m);

    const spinning = blixard(`vm exec ${name} -- sh -c`, "until [ -e /tmp/enough ]; do :; done");
    await Promise.race([spinning, waitFor("a second member", () => servingMembers(2))]);
    await Promise.all([spinning, blixard(`vm exec ${name} -- touch /tmp/enough`)]);
    assert.match(await blixard("group get web"), /1 member used \d+ % of its vCPUs, and the target is 8 %/);
  }));
