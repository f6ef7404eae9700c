/** Nodes of network-scene.ts, each with the real reader of calls in its jail, and real telemetry. Needs root. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import type { CallBatch } from "#model/calls/call-counts.ts";
import type { NetworkMember } from "#model/network/network.ts";
import { readProcessStat } from "#process/identity.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import { type CallReader, type CallReaderOptions, createCallReader } from "#reader/call-reader.ts";
import { createTelemetry } from "#telemetry/create-telemetry.ts";
import type { GuestSource } from "#telemetry/guest-port.ts";
import { labTools } from "./network-lab.ts";
import { createNetworkScene, type SceneGuest, type SceneNode } from "./network-scene.ts";
import { startOtlpReceiver } from "./otlp-receiver.ts";

export type CallScene = Awaited<ReturnType<typeof createCallScene>>;

export async function createCallScene(nodeCount: number, listeners: Partial<CallReaderOptions> = {}) {
  await using all = new AsyncDisposableStack();
  const site = all.use(await startOtlpReceiver());
  const scene = all.use(await createNetworkScene(nodeCount, { checkIntervalMs: 3_600_000 }));
  const batches: (CallBatch & { readonly nodeId: string })[] = [];
  const warnings: string[] = [];
  const unread = new Set<string>();
  const readers = new Map<string, CallReader>();

  async function startNode({ id: nodeId, runDir, plane }: SceneNode) {
    const destinations = [{ endpoint: site.grpcEndpoint }];
    const telemetry = createTelemetry({
      resource: { serviceName: "blixard", serviceVersion: "1", clusterName: "a", clusterId: "a", nodeId },
      tracing: { enabled: true, samplingRatio: 0, destinations },
      metrics: { enabled: true, runtimeMetrics: false, destinations, exportIntervalMs: 3_600_000 },
      logging: { level: "warn", format: "json", colour: false, destinations: [] },
      writeLog: (line) => void warnings.push(line),
    });
    all.defer(() => telemetry.shutdown(1_000));
    await telemetry.guests.routes.setProjects([]);
    const { clock, logger, metrics, tasks, guests } = telemetry;
    const reader = createCallReader({
      ...{
        nodeId,
        clock,
        logger,
        metrics,
        tasks,
        tools: labTools,
        directory: join(runDir, "calls"),
        inlets: guests.calls,
      },
      taps: plane.taps ?? assert.fail("the plane is real"),
      isRead: (project) => !unread.has(project),
      keeper: { add: (batch) => void batches.push({ ...batch, nodeId }) },
      sendClaims: async (to, claims) => readers.get(to)?.receiveClaims(nodeId, claims),
      ...listeners,
    });
    all.defer(() => reader.stop());
    readers.set(nodeId, reader);
    reader.update();
    return guests;
  }

  const inlets = new Map(await Array.fromAsync(scene.nodes, async (node) => [node, await startNode(node)] as const));

  /** The agent does this for each machine. */
  function openInlet({ id: vmId, node }: Pick<SceneGuest, "id" | "node">, source: Partial<GuestSource> = {}) {
    const past = { bootId: () => "boot", causes: () => [], interruptions: () => [], interruptionLagMs: () => 0 };
    return inlets
      .get(node)
      ?.open({ vmId, vmName: vmId, project: "default", ...past, async keepRecords() {}, ...source });
  }

  const kept = all.move();
  return {
    ...scene,
    ...{ site, batches, warnings, readers, inlets, openInlet },
    /** The guest also serves what lab-calls.ts has. */
    async addProgram(
      name: string,
      node: SceneNode,
      values: Partial<NetworkMember> & { address: string },
      source?: Partial<GuestSource>,
    ) {
      openInlet({ id: name, node }, { owner: values.owner, ...source });
      const guest = await scene.addGuest(name, node, values);
      await guest.call("serveCalls", undefined);
      return guest;
    },
    setRead(project: string, isRead: boolean): void {
      if (isRead) unread.delete(project);
      else unread.add(project);
      for (const reader of readers.values()) reader.update();
    },
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  };
}

/** Returns the readers and the captures that this process has started, with the processes of their jails. */
export function findCallPrograms(): readonly { readonly pid: number; readonly kind: "reader" | "capture" | "jail" }[] {
  const isOwn = (pid: number): boolean =>
    pid === process.pid || (pid > 1 && isOwn(readProcessStat(pid)?.parentPid ?? 0));
  return readdirSync("/proc").flatMap((name) => {
    const [program = "", ...words] = /^\d+$/.test(name) ? readOrEmptySync(`/proc/${name}/cmdline`).split("\0") : [];
    const isReader = words.some((word) => /reader\/program\/main\.ts$|call-reader\.js$/.test(word));
    if (!(isReader || words.some((word) => word.includes("$PACKET_RX_RING"))) || !isOwn(Number(name))) return [];
    return { pid: Number(name), kind: !/(node|perl)$/.test(program) ? "jail" : isReader ? "reader" : "capture" };
  });
}
