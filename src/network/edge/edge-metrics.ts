/** Metrics of the programs of networks. The programs count, so nothing is lost while the daemon restarts. */
import {
  networkFloatingAddressHeld,
  networkProgramRestarts,
  networkProgramUp,
  networkPublishedConnections,
} from "#gen/telemetry/metrics.ts";
import type { PrivateNetwork } from "#model/network/network.ts";
import type { Metrics, Observer } from "#telemetry/port.ts";
import type { ProgramStatus } from "../programs/control-socket.ts";
import { proxyResults } from "../publish/proxy.ts";
import type { Gateway } from "./gateway.ts";
import type { Program, ProgramSpec } from "./network-programs.ts";

export interface EdgeMetrics extends Disposable {
  countRestart(role: ProgramSpec["role"]): void;
}

interface Reading extends Program {
  readonly status: ProgramStatus | undefined;
}

export function observeEdge(
  metrics: Metrics,
  list: () => readonly {
    readonly network: PrivateNetwork;
    readonly programs: readonly Program[];
    readonly gateway: Pick<Gateway, "problems"> | undefined;
  }[],
): EdgeMetrics {
  const restarts = (role: ProgramSpec["role"]) =>
    metrics.bind(networkProgramRestarts, { "blixard.network.program": role });
  const group = metrics.observeGroup({
    name: "network_programs",
    metrics: [networkProgramUp, networkPublishedConnections, networkFloatingAddressHeld],
    intervalMs: 5_000,
    timeoutMs: 10_000,
    async collect(observer) {
      // Counters begin at 0 when the node has such a program.
      for (const { spec } of list().flatMap(({ programs }) => programs)) restarts(spec.role);
      for (const { network, gateway } of list()) {
        const ofNetwork = { "blixard.project.name": network.project, "blixard.network.name": network.name };
        for (const [role, problem] of gateway?.problems() ?? [])
          observer.observe(networkProgramUp, Number(problem === undefined), {
            ...ofNetwork,
            "blixard.network.program": role,
          });
      }
      await Promise.all(
        list().map(async ({ network, programs }) => observeNetwork(observer, network, await readPrograms(programs))),
      );
    },
  });
  return { countRestart: (role) => restarts(role).add(1), [Symbol.dispose]: () => group[Symbol.dispose]() };
}

export function readPrograms(programs: readonly Program[]): Promise<readonly Reading[]> {
  return Promise.all(programs.map(async (program) => ({ ...program, status: await program.kept?.readStatus() })));
}

function observeNetwork(observer: Observer, network: PrivateNetwork, readings: readonly Reading[]): void {
  const ofNetwork = { "blixard.project.name": network.project, "blixard.network.name": network.name };
  for (const [role, same] of Map.groupBy(readings, ({ spec }) => spec.role)) {
    const isUp = same.every(({ kept }) => kept?.problem() === undefined);
    observer.observe(networkProgramUp, Number(isUp), { ...ofNetwork, "blixard.network.program": role });
  }
  for (const { spec, status } of readings) {
    if (status === undefined) continue;
    const { counts, startTimeMs } = status;
    const ofService = { ...ofNetwork, "blixard.service.name": spec.serviceName };
    if (spec.role === "floating") {
      observer.observe(networkFloatingAddressHeld, counts["held"] ?? 0, ofService);
      continue;
    }
    const ofListener = {
      ...ofService,
      "blixard.network.published.address": `${spec.listener.address}:${spec.listener.port}`,
    };
    for (const result of proxyResults) {
      const attributes = { ...ofListener, "blixard.network.published.result": result };
      observer.observe(networkPublishedConnections, counts[result] ?? 0, attributes, startTimeMs);
    }
  }
}
