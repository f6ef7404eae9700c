/** Metrics of the networks of a node. The kernel counts, so nothing is lost while the daemon restarts. */
import {
  networkDhcpAnswers,
  networkDhcpRequests,
  networkDnsAnswers,
  networkDnsQueries,
  networkPathState,
  networkRuleHits,
  networkSynced,
  networkUpdateFailures,
  vmNetworkDrops,
} from "#gen/telemetry/metrics.ts";
import type { Observer, Telemetry } from "#telemetry/port.ts";
import { tapNameOf } from "./guest-interface.ts";
import type { KeptNetwork } from "./keep-network.ts";
import { counterOf } from "./plan/plan-filter.ts";
import type { GatewayCounter } from "./plan/plan-gateway.ts";
import { dropsOf } from "./router/read-router.ts";

export interface NetworkMetrics extends Disposable {
  readonly countFailure: () => void;
}

/** The worst one first. */
const pathStates = ["blocked", "small_mtu", "good"] as const;

/** It starts no programs: the values are those of each network's last check. */
export function observeNetworks(
  networks: ReadonlyMap<string, KeptNetwork>,
  { metrics }: Telemetry,
  intervalMs: number,
): NetworkMetrics {
  const failures = metrics.bind(networkUpdateFailures, {});
  const group = metrics.observeGroup({
    name: "networks",
    metrics: [
      vmNetworkDrops,
      networkRuleHits,
      networkPathState,
      networkSynced,
      networkDnsQueries,
      networkDnsAnswers,
      networkDhcpRequests,
      networkDhcpAnswers,
    ],
    intervalMs,
    timeoutMs: 2 * intervalMs,
    collect(observer) {
      for (const network of networks.values()) observeNetwork(observer, network);
      const paths = networks.values().flatMap(({ open }) => open?.paths.reports.values() ?? []);
      for (const [nodeId, reports] of Map.groupBy(paths, (report) => report.nodeId)) {
        const worst = pathStates.find((state) => reports.some((report) => report.state === state));
        for (const state of pathStates) {
          const attributes = { "blixard.peer.node_id": nodeId, "blixard.network.path.state": state };
          observer.observe(networkPathState, state === worst ? 1 : 0, attributes);
        }
      }
      return Promise.resolve();
    },
  });
  return { countFailure: () => failures.add(1), [Symbol.dispose]: () => group[Symbol.dispose]() };
}

function observeNetwork(observer: Observer, { view, open, problem, reading }: KeptNetwork): void {
  const names = { "blixard.project.name": view.network.project, "blixard.network.name": view.network.name };
  observer.observe(networkSynced, problem === undefined ? 1 : 0, names);
  if (open === undefined || reading === undefined) return;
  for (const rule of view.rules.values()) {
    const hits = reading.counters.get(counterOf(rule)) ?? 0;
    observer.observe(networkRuleHits, hits, { ...names, "blixard.network.rule.name": rule.name });
  }
  if (open.router.locals.size === 0) return;
  const countOf = (counter: GatewayCounter): number => reading.counters.get(counter) ?? 0;
  observer.observe(networkDhcpRequests, countOf("dhcp_requests"), names);
  observer.observe(networkDhcpAnswers, countOf("dhcp_answers"), names);
  observer.observe(networkDnsQueries, countOf("dns_queries"), names);
  for (const result of ["found", "unknown", "failed"] as const)
    observer.observe(networkDnsAnswers, countOf(`dns_${result}`), { ...names, "blixard.network.dns.result": result });
  const drops = (["spoofed", "limited", "refused"] as const).map((set) => [set, dropsOf(reading, set)] as const);
  for (const { id, name, address } of open.router.locals.values()) {
    const tapName = tapNameOf(id);
    if (!reading.links.has(tapName)) continue;
    const vm = { "blixard.vm.id": id, "blixard.vm.name": name, "blixard.project.name": view.network.project };
    for (const [reason, counts] of drops) {
      const count = counts.get(reason === "refused" ? address : tapName) ?? 0;
      observer.observe(vmNetworkDrops, count, { ...vm, "blixard.network.drop_reason": reason });
    }
  }
}
