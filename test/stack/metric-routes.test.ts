/**
 * Metrics of one node by scrape, by the Collector's remote write and by the Collector's page have equal names, labels
 * and values, and the series of a deleted VM end in each case, long before Prometheus would end them by itself.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { importDemoImage } from "#test/support/demo-image.ts";
import { DEADLINE_MS, waitFor } from "#test/support/wait-for.ts";
import { Cluster } from "./support/cluster.ts";
import {
  differences,
  isAtRest,
  nameOf,
  type Route,
  type RouteOptions,
  samplesOf,
  seriesAt,
  type SeriesSamples,
  startRoutes,
} from "./support/metric-routes.ts";
import { StackNetwork } from "./support/stack-network.ts";

const POLL_MS = 3_000;
/** Several exports and many scrapes. */
const WINDOW_SECONDS = 40;
/** Prometheus itself waits for 300 s. */
const STALE_WITHIN_SECONDS = 120;
const ALL = '{job="blixard/blixard"}';

/** Both ways at once, each to its own Prometheus. */
const nodeToml = `
[node]
id = "blixard"
[observability.metrics.http_server]
enabled = true
bind = "0.0.0.0:9090"
[observability.tracing]
otlp_endpoint = "http://otel-collector:4317"
[observability.metrics]
enabled = true
runtime_metrics = true
`;

interface Scene extends AsyncDisposable {
  readonly routes: readonly [Route, ...Route[]];
  readonly cluster: Cluster;
}

async function setScene(options: Omit<RouteOptions, "node">, metricsToml: string): Promise<Scene> {
  const network = await StackNetwork.create();
  try {
    const routes = await startRoutes(network, { ...options, node: "blixard" });
    const cluster = await Cluster.start(network, { names: ["blixard"], toml: `${nodeToml}${metricsToml}` });
    const end = async (): Promise<void> => {
      await cluster[Symbol.asyncDispose]();
      await network[Symbol.asyncDispose]();
    };
    return { routes, cluster, [Symbol.asyncDispose]: end };
  } catch (error) {
    await network[Symbol.asyncDispose]();
    throw error;
  }
}

/** Creates two VMs, deletes one, and causes operations and failed calls. After that, nothing changes. */
async function live(cluster: Cluster): Promise<void> {
  await importDemoImage(cluster.any);
  await cluster.run("vm create web --image demo --publish 0:80 --disk name=data,size=16MiB --wait");
  await cluster.run("vm create short-lived --image demo --wait");
  await cluster.run("vm restart web --wait");
  await cluster.try("vm get nobody");
}

/** Waits until all ways have equal series that no longer change. Returns those of the scrape. */
async function assertEqual(
  [scraped, ...others]: Scene["routes"],
  resting: readonly RegExp[],
): Promise<readonly SeriesSamples[]> {
  const deadlineMs = performance.now() + DEADLINE_MS;
  for (;;) {
    const reference = await samplesOf(scraped, ALL, WINDOW_SECONDS);
    const series = [...reference.values()];
    const problems = resting.flatMap((pattern) => {
      const some = series.filter((one) => pattern.test(nameOf(one)));
      if (some.length === 0) return [`there is no ${pattern.source}`];
      return some.filter((one) => !isAtRest(one)).map((one) => `${JSON.stringify(one.labels)} is not at rest`);
    });
    for (const other of others) {
      const found = differences(reference, await samplesOf(other, ALL, WINDOW_SECONDS));
      problems.push(...found.map((difference) => `${scraped.name} and ${other.name}: ${difference}`));
    }
    if (problems.length === 0) return series;
    assert.ok(performance.now() < deadlineMs, `${problems.length} problems:\n${problems.slice(0, 30).join("\n")}`);
    await delay(POLL_MS);
  }
}

async function assertEnds({ routes, cluster }: Scene): Promise<void> {
  // The Collector makes `target_info` from a resource, and OTLP cannot say that a resource has ended.
  const ofNode = '{__name__!="target_info",blixard_vm_name="short-lived"}';
  const [, ...throughCollector] = routes;
  const [written = assert.fail()] = throughCollector;
  const instance = await waitFor("the guest's own metrics", async () => {
    const [guest] = await seriesAt(written, 'target_info{blixard_vm_name="short-lived"}', Date.now() / 1_000);
    return guest?.["instance"];
  });
  const ofGuest = `{__name__!="target_info",instance="${instance}"}`;
  const cases = [
    ...routes.map((route) => ({ route, selector: ofNode })),
    ...throughCollector.map((route) => ({ route, selector: ofGuest })),
  ];
  for (const { route, selector } of cases) {
    const hasSeries = async () => (await seriesAt(route, selector, Date.now() / 1_000)).length > 5;
    await waitFor(`${route.name} to have ${selector}`, hasSeries);
  }
  await cluster.run("vm delete short-lived --wait");
  const deadlineMs = performance.now() + DEADLINE_MS;
  for (const { route, selector } of cases) {
    // Compares the times of samples, so a slow machine has no effect. Without an end, they would continue for 300 s.
    for (;;) {
      const samples = [...(await samplesOf(route, selector, 600)).values()];
      const lastSeconds = Math.max(...samples.map((one) => one.lastSeconds));
      const left = await seriesAt(route, selector, lastSeconds + STALE_WITHIN_SECONDS);
      if (left.length === 0) break;
      assert.ok(performance.now() < deadlineMs, `${route.name} still shows a deleted VM: ${JSON.stringify(left)}`);
      await delay(POLL_MS);
    }
  }
}

test("every series has the same name, labels and value in each case, and those of a deleted VM end", async () => {
  await using scene = await setScene({ prometheus: "prometheus" }, "");
  await live(scene.cluster);
  const series = await assertEqual(scene.routes, [
    /^blixard_vm_operation_duration_seconds_(bucket|sum|count)$/,
    /^blixard_vm_count$/,
    /^blixard_grpc_server_request_size_bytes_(bucket|sum|count)$/,
    /^blixard_raft_term$/,
    // Conventions of other libraries, from the same engine.
    /^rpc_server_call_duration_seconds_(bucket|sum|count)$/,
    /^target_info$/,
  ]);
  const names = new Set(series.map(nameOf));
  for (const family of [
    "blixard_node",
    "blixard_store",
    "blixard_image",
    "process",
    "nodejs",
    "v8js",
    "system",
    "db",
  ]) {
    assert.ok(
      [...names].some((name) => name.startsWith(`${family}_`)),
      `there is no ${family}_*`,
    );
  }
  await assertEnds(scene);
});

test("native histograms by scrape and by OTLP have equal buckets", async () => {
  const native = { scrape_native_histograms: true };
  await using scene = await setScene(
    { prometheus: "prometheus3", scrape: native },
    'histogram_aggregation = "base2_exponential_bucket_histogram"\n',
  );
  await live(scene.cluster);
  const durations = /^(blixard_vm_operation_duration|rpc_server_call_duration)_seconds$/;
  const series = await assertEqual(scene.routes, [durations]);
  const histograms = series.filter((one) => durations.test(nameOf(one)));
  assert.ok(histograms.every((one) => one.histograms.length > 0));
  assert.ok(histograms.some((one) => (one.histograms[0]?.buckets?.length ?? 0) > 1));
  await assertEnds(scene);
});
