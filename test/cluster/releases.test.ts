/** Releases of a real instrumented application on three nodes, while a client sends ten requests a second. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { isFailure, RELEASE_TIMEOUT_MS, type Shop, startShop } from "./support/shop.ts";
import { withCluster } from "./support/test-cluster.ts";

const CLUSTER = { nodes: 3, driver: "qemu" } as const;

async function releaseOf(shop: Shop, version: number) {
  return (await shop.group()).assigned?.versions.find(({ number }) => number === version)?.release;
}

test("a good release fails no request, also with a drain or a new leader in the middle", (context) =>
  withCluster(context, CLUSTER, async (cluster) => {
    await using shop = await startShop(cluster);

    async function release(version: number, disturb: (canaryNode: string) => Promise<unknown>): Promise<void> {
      const applied = shop.apply(`none-${version}`);
      const canary = await waitFor("the canary", async () =>
        (await shop.group()).status?.members.find((member) => member.version === version && member.problem === ""),
      );
      await shop.client.hears(canary.name);
      await disturb(canary.node);
      const { exitCode, output } = await applied;
      assert.equal(exitCode, 0, output);
      for (const { name } of await shop.settle(version)) await shop.client.hears(name);
      assert.deepEqual(shop.client.answers.filter(isFailure), [], `version ${version}`);
      assert.match(output, /^group web: version \d serves on 3 of 3 members; version \d failed none of \d+ requests/m);
      context.diagnostic(`version ${version}: ${shop.client.answers.length} answers so far`);
    }

    await release(2, async () => {});
    assert.equal(new Set((await shop.settle(2)).map(({ node }) => node)).size, 3, "each node has a member");

    await release(3, async () => {
      const isRolling = async () => (await releaseOf(shop, 3))?.state === ReleaseState.ROLLING;
      await waitFor("the end of the comparison", isRolling);
      const leader = await cluster.leader();
      await leader.killDaemon();
      await leader.start();
      await cluster.waitForReturn(leader);
    });

    await release(4, (node) => shop.blixard(`node drain ${node} --wait`));
  }));

test("a bad version goes back by itself, reaches only one member, and says why", (context) =>
  withCluster(context, CLUSTER, async (cluster) => {
    await using shop = await startShop(cluster);
    const good = await shop.settle(1);

    async function fails(version: number, fault: string, reason: RegExp, moreKeys?: string) {
      const owners = watchMembers(shop, version);
      shop.client.answers.length = 0;
      const { exitCode, output } = await shop.apply(fault, moreKeys);
      context.diagnostic(output);
      assert.equal(exitCode, 1, output);
      assert.match(output, reason);
      assert.deepEqual(await shop.settle(1), good, "the old members were never touched");
      assert.equal((await owners.end()).size, 1);
      const failures = shop.client.answers.filter(isFailure);
      context.diagnostic(`${fault}: ${failures.length} of ${shop.client.answers.length} requests failed`);
      return { output, failures, release: await releaseOf(shop, version) };
    }

    const errors = await fails(2, "errors", /version 2 failed \d+ of \d+ requests, version 1 none of \d+/);
    const traceId = errors.release?.evidence?.failedTraceId || assert.fail("no trace");
    assert.ok(errors.output.includes(traceId));
    assert.match(await shop.blixard(`group trace web --id ${traceId}`), /GET \//);
    assert.match(await shop.blixard(`logs web --trace ${traceId}`), /web-v2-\w+.*The price is missing/);

    const crash = await fails(3, "crash", /exit code 1/);
    assert.match(crash.output, /The shop has lost its stock list/);
    assert.match(await shop.blixard("logs web --version 3"), /web-v3-\w+.*The shop has lost its stock list/);

    const check = await fails(4, "check", /503/, 'deadline = "2m"\n');
    assert.deepEqual(check.failures, []);

    await fails(5, "slow", /version 5 took longer than/);
    await fails(6, "hang", /version 6 left \d+ requests without an answer/);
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
