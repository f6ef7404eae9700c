/** Releases of a real instrumented application on three nodes, while a client sends ten requests a second. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { isFailure, RELEASE_TIMEOUT_MS, type Shop, startShop } from "./support/shop.ts";
import { withCluster } from "./support/test-cluster.ts";

async function releaseOf(shop: Shop, version: number) {
  return (await shop.group()).assigned?.versions.find(({ number }) => number === version)?.release;
}

test("releases of the shop", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    await using shop = await startShop(cluster);

    await context.test("a bad version goes back by itself, reaches only one member, and says why", async () => {
      const good = await shop.settle(1);
      const owners = watchMembers(shop, 2);
      const { exitCode, output } = await shop.apply("errors");
      assert.equal(exitCode, 1, output);
      assert.match(output, /version 2 failed \d+ of \d+ requests, version 1 none of \d+/);
      assert.match(output, /the last lines of `blixard logs group\/web --version 2`:\n .*web-v2-\w+/);
      assert.deepEqual(await shop.settle(1), good, "the old members were never touched");
      assert.equal((await owners.end()).size, 1);

      const traceId = (await releaseOf(shop, 2))?.evidence?.failedTraceId || assert.fail("no trace");
      assert.ok(output.includes(traceId));
      assert.match(await shop.blixard(`group trace web --id ${traceId}`), /GET \//);
      for (const filter of [`--trace ${traceId}`, "--version 2"])
        assert.match(await shop.blixard(`logs web ${filter}`), /web-v2-\w+.*The price is missing/);
    });

    await context.test("a good release fails no request, with a drain and a new leader in the middle", async () => {
      shop.client.answers.length = 0;
      const applied = shop.apply("none-3");
      const canary = await waitFor("the canary", async () =>
        (await shop.group()).status?.members.find(({ version, problem }) => version === 3 && problem === ""),
      );
      await shop.client.hears(canary.name);
      const leader = await cluster.leader();
      const [drained = assert.fail()] = cluster.others(leader).filter((machine) => machine !== shop.machine);
      await shop.blixard(`node drain ${drained.id} --wait`);

      const isCompared = async () => (await releaseOf(shop, 3))?.state !== ReleaseState.CANARY;
      await waitFor("the end of the comparison", isCompared);
      await leader.killDaemon();
      await leader.start();
      await cluster.waitForReturn(leader);

      const { exitCode, output } = await applied;
      assert.equal(exitCode, 0, output);
      for (const { name } of await shop.settle(3)) await shop.client.hears(name);
      assert.deepEqual(shop.client.answers.filter(isFailure), []);
      assert.match(output, /^group web: version 3 serves on 3 of 3 members; version 3 failed none of \d+ requests/m);
    });
  }));

/** Collects the names of all VMs that the version ever has. */
function watchMembers({ machine }: Shop, version: number) {
  const names = new Set<string>();
  const ending = new AbortController();
  async function watch(): Promise<void> {
    const events = machine.client(VmService, RELEASE_TIMEOUT_MS).watchVms({}, { signal: ending.signal });
    for await (const { event } of events)
      if (event.case === "changed" && event.value.owner?.version === version) names.add(event.value.name);
  }
  const failure = watch().catch((error: unknown) => (ending.signal.aborted ? undefined : error));
  return {
    async end(): Promise<ReadonlySet<string>> {
      ending.abort();
      assert.ifError(await failure);
      return names;
    },
  };
}
