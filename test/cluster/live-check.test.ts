/**
 * Compares the signals of real nodes with the registry, in both directions: each emitted signal must be registered, and
 * each registered one must be emitted. A lone node and a cluster of three cause them at the same time. For a new signal
 * that needs a cause, add a step to `support/signals/`.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { readRegistry } from "../../scripts/generate/registry.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { findTool } from "#process/find-tool.ts";
import { hasRoot } from "#test/support/capability.ts";
import { clusterNodeToml } from "#test/support/cluster-node-toml.ts";
import { freePort } from "#test/support/free-port.ts";
import { fullConfiguration, liveFully, fullEnvironment } from "#test/support/full-life.ts";
import { imageTools } from "#test/support/image-files.ts";
import { registeredNames } from "#test/support/live-check.ts";
import { clientOf, logInAt } from "#test/support/open-calls.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { callSteps } from "./support/signals/call-steps.ts";
import { clusterSteps } from "./support/signals/cluster-steps.ts";
import { diskSteps } from "./support/signals/disk-steps.ts";
import { guestSteps } from "./support/signals/guest-steps.ts";
import { withSignalScene } from "./support/signals/signal-scene.ts";
import { EXPORT_INTERVAL_MS, SignalWatch } from "./support/signals/signal-watch.ts";
import { startSteps } from "./support/signals/start-steps.ts";
import { telemetrySteps } from "./support/signals/telemetry-steps.ts";

const steps = [...startSteps, ...callSteps, ...guestSteps, ...diskSteps, ...telemetrySteps, ...clusterSteps];

/** Only a bug in Blixard increases these counters, and what they count never arrives. */
const BUG_COUNTERS = ["blixard.telemetry.log.attributes.dropped", "blixard.telemetry.measurements.dropped"];

test("real nodes emit every signal of the registry, and no other", { concurrency: true }, async (context) => {
  if (!hasRoot(context)) return;
  const registry = await readRegistry(join(import.meta.dirname, "../../telemetry/registry"));
  await using watch = new SignalWatch(registry);
  await Promise.all([
    context.test("a lone node lives through everything", () => liveAlone(watch)),
    context.test("an agent passes a user's call on", () => callThroughAgent(watch)),
    context.test("a command makes more calls than it keeps spans", () => makeManyCalls(watch)),
    context.test("a cluster does what one node cannot", (own) => liveTogether(own, watch)),
  ]);

  await context.test("all match the registry: instrument, unit, kind, attributes and values", () => {
    assert.deepEqual(watch.problems(), []);
    const counted = BUG_COUNTERS.filter((name) => watch.hasIncreased(name));
    assert.deepEqual(counted, []);
  });

  await context.test("none of the registry is missing", () => {
    const impossible = etcdCountsApplies() ? [] : ["metric blixard.raft.apply.duration"];
    assert.deepEqual(watch.missing(registeredNames(registry).filter((name) => !impossible.includes(name))), []);
  });
});

async function liveAlone(watch: SignalWatch): Promise<void> {
  const receiver = await watch.addReceiver();
  await using node = await TestNode.start({
    toml: fullConfiguration,
    environment: {
      ...fullEnvironment,
      OTEL_EXPORTER_OTLP_ENDPOINT: receiver.grpcEndpoint,
      OTEL_METRIC_EXPORT_INTERVAL: String(EXPORT_INTERVAL_MS),
    },
  });
  const { page } = await liveFully(node, receiver);
  watch.checkPage(page);
}

/** All nodes of the cluster of three are servers. */
async function callThroughAgent(watch: SignalWatch): Promise<void> {
  const environment = { OTEL_EXPORTER_OTLP_ENDPOINT: (await watch.addReceiver()).grpcEndpoint };
  const port = await freePort();
  await using server = await TestNode.start({ toml: clusterNodeToml("node-1", `127.0.0.1:${port}`), environment });
  await using agent = await TestNode.prepare({ toml: clusterNodeToml("node-2", `127.0.0.2:${port}`) });
  await agent.startDaemon(["--join", await server.invite()]);
  await logInAt(agent, server);
  await (await clientOf(agent, NetworkService)).createNetwork({ name: "shop" });
  await watch.expect(["attribute blixard.audit.forwarded_by"]);
}

async function makeManyCalls(watch: SignalWatch): Promise<void> {
  const environment = { OTEL_EXPORTER_OTLP_ENDPOINT: (await watch.addReceiver()).grpcEndpoint };
  await using node = await TestNode.start({ toml: SIMULATED_NODE, environment });
  await node.cli(["vm", "stop", ...Array.from({ length: 300 }, (_, index) => `nobody-${index}`)]);
  await watch.expect(["attribute blixard.cli.dropped_span_count"]);
}

function liveTogether(context: TestContext, watch: SignalWatch): Promise<void> {
  return withSignalScene(context, watch, async (scene) => {
    for (const step of steps) {
      const startMs = performance.now();
      await step(scene);
      context.diagnostic(`${step.name}: ${((performance.now() - startMs) / 1000).toFixed(1)} s`);
    }
  });
}

/** etcd measures how long it applies entries from 3.5 on. */
function etcdCountsApplies(): boolean {
  const output = execFileSync(findTool("etcd", imageTools.tools), ["--version"], { encoding: "utf8" });
  return !output.startsWith("etcd Version: 3.4.");
}
