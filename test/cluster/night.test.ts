/** It tells you at night, and still knows in the morning: three nodes, real guests, real receivers and a browser. */
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { pageBlocks } from "#test/docs/opentelemetry-page.ts";
import { type OtlpReceiver, startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { launchBrowser, openProfile } from "#test/web/browser.ts";
import { collectErrors, settle } from "#test/web/page-checks.ts";
import { runConsole } from "#test/web/run-console.ts";
import type { MachineNetwork } from "./support/machine-network.ts";
import { type Delivery, startReceivers } from "./support/receivers.ts";
import { startShop } from "./support/shop.ts";
import { forwardOtlp } from "./support/signals/signal-scene.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "./support/test-cluster.ts";

const CAUSE = /The price is missing/;

test("a release fails, and the node with its canary loses power", async (context) => {
  await using resources = new AsyncDisposableStack();
  /** Each follows the counters of one node. */
  const collectors: OtlpReceiver[] = [];

  /** The nodes have the guide's configuration, unchanged. */
  async function prepare({ node, number }: ClusterMachine, network: MachineNetwork): Promise<void> {
    const collector = resources.use(await startOtlpReceiver());
    collectors.push(collector);
    resources.use(await forwardOtlp(network.prefix(number), collector));
    const own = (await readFile(node.configFile, "utf8")).replace(/\[observability\.metrics\.http_server\][^[]*/, "");
    await writeFile(node.configFile, `${own}\n${pageBlocks.quickSetup}`);
  }

  await withCluster(context, { nodes: 3, driver: "qemu", prepare }, async (cluster) => {
    await using shop = await startShop(cluster);
    const receivers = await startReceivers(context, cluster);
    await receivers.untilPings(2);
    // Emulated guests make a warning where the machine could have KVM.
    const before = receivers.deliveries().length;

    const applied = shop.apply("errors");
    const canary = await waitFor("the canary", async () =>
      (await shop.group()).status?.members.find(({ version, node }) => version === 2 && node !== ""),
    );
    assert.equal((await applied).exitCode, 1);
    assert.equal(
      (await shop.group()).assigned?.versions.find(({ number }) => number === 2)?.release?.state,
      ReleaseState.FAILED,
    );
    const machine = cluster.machineOf(canary.node);
    const lossMs = Date.now();
    await machine.crash();

    const release = await receivers.next("problem.opened", "apply_failed");
    const loss = await receivers.next("problem.opened", "node_down");
    context.diagnostic(`the message about ${machine.id} arrived ${loss.arrivalMs - lossMs} ms after its loss`);
    await context.test("the message about the release has the failed request and the log line with the cause", () => {
      assert.match(release.text, /^What happened: .+\nWhat the cluster did: .+\nWhat to do: .+$/m);
      assert.match(release.text, /^Failed request: GET \/.* 500/m);
      assert.match(/^Log: .*/m.exec(release.text)?.[0] ?? "", CAUSE);
    });
    await context.test("the message about the node says what the cluster did, and names the trace", () => {
      assert.match(loss.title, new RegExp(`Failure: ${machine.id} is down$`));
      assert.match(loss.text, /^What the cluster did: .*replaced.*\nWhat to do: .+\n.*\nTrace: [0-9a-f]{32}$/m);
    });
    await context.test("while the node is away, its trace of the failed request can be read", async () => {
      const [{ node } = assert.fail()] = cluster.others(machine);
      const { stdout, stderr } = await node.cli(["trace", "get", release.problem.evidence?.failedTraceId ?? ""]);
      assert.match(stdout, /GET \//, stderr);
    });

    await machine.start();
    const back = await receivers.next("problem.ended", "node_down");
    await shop.settle(1);
    await restartDaemons(cluster);
    await receivers.untilPings(3);

    await context.test("each receiver has got one message for each, and one for the return", () => {
      const titles = receivers.deliveries().map(({ title }) => title);
      assert.deepEqual(titles.slice(before).toSorted(), [release.title, loss.title, back.title].toSorted());
      assert.deepEqual(
        receivers.mails.map(({ subject }) => subject),
        titles,
      );
    });
    await context.test("after the restarts, the console leads from each message to its cause", () =>
      followLinks(cluster, { release, loss, back }),
    );
    await context.test("both traces have also arrived by OTLP", () => {
      const traceIds = new Set(collectors.flatMap(({ spans }) => spans.map(({ traceId }) => traceId)));
      assert.ok(traceIds.has(release.problem.evidence?.failedTraceId ?? ""), "the failed request");
      assert.ok(traceIds.has(loss.problem.traceId), "the loss of the node");
    });
  });
});

/** All stop before the first one starts again, so nothing survives in the memory of another. */
async function restartDaemons(cluster: TestCluster): Promise<void> {
  await Promise.all(cluster.machines.map(({ node }) => node.endDaemon()));
  await Promise.all(cluster.machines.map((machine) => machine.start()));
  for (const machine of cluster.machines) await cluster.waitForReturn(machine);
}

async function followLinks(
  cluster: TestCluster,
  { release, loss, back }: Record<"release" | "loss" | "back", Delivery>,
) {
  await using browser = await launchBrowser();
  await using resources = new AsyncDisposableStack();
  const page = await (await openProfile(browser)).newPage();
  const errors = collectErrors(page);
  const firstLink = await runConsole(cluster.machine(1).node, resources);
  await page.goto(firstLink);
  await settle(page);

  /** The parts of a page load one by one. The test's console has another port than the usual one. */
  async function open(link: string, ...texts: readonly (string | RegExp)[]): Promise<void> {
    const { pathname, search } = new URL(link, firstLink);
    await page.goto(new URL(pathname + search, firstLink).href);
    for (const text of texts) await page.getByRole("main").getByText(text).first().waitFor();
  }

  async function linkToTrace(traceId: string | undefined): Promise<string> {
    return (await page.locator(`a[href*="/traces/${traceId}"]`).first().getAttribute("href")) ?? "";
  }

  await open(release.link, /failed \d+ of \d+ requests/, CAUSE);
  await open(await linkToTrace(release.problem.evidence?.failedTraceId), /HTTP status 500/, CAUSE);
  for (const { link, problem } of [loss, back]) {
    await open(link, problem.title);
    await open(await linkToTrace(problem.traceId), /vm\.(admit|place)/);
  }
  assert.deepEqual(errors, []);
}
