/** Private networks: services, traffic, rules, names, and the tunnels between nodes. */
import {
  networkAddressUtilization,
  networkDnsAnswers,
  networkFloatingAddressHeld,
  networkPathState,
  networkProgramUp,
  networkPublishedConnections,
  networkRuleHits,
  networkSynced,
  networkServiceMemberCount,
  vmNetworkDrops,
  vmNetworkIo,
} from "../../src/gen/telemetry/metrics.ts";
import { type DashboardSpec, projectVariable, type Row } from "./dashboard.ts";
import { uids } from "./links.ts";
import { type PanelOptions, type PanelSpec, timeSeries } from "./panels.ts";
import { type Label, legend, max, named, rate, select, sum, topk } from "./promql.ts";

const NETWORK = ["blixard.project.name", "blixard.network.name"] as const;
const SERVICE = ["blixard.project.name", "blixard.service.name"] as const;
const VM = ["blixard.project.name", "blixard.vm.name"] as const;
const noNetwork = ["there is a private network", "no network"] as const;

export function networksDashboard(): DashboardSpec {
  return {
    uid: uids.networks,
    title: "Blixard / Networks",
    description:
      "Private networks and their services. For one connection, run `blixard explain connection VM HOST:PORT`.",
    variables: [projectVariable()],
    rows: [services(), traffic(), nodes()],
  };
}

/** One query, with a line for each combination of these labels. */
function lines(options: PanelOptions, labels: readonly Label[], expr: string): PanelSpec {
  return timeSeries({ width: 8, emptyUntil: noNetwork, ...options, queries: [{ expr, legend: legend(...labels) }] });
}

function services(): Row {
  const members = [...SERVICE, "blixard.service.member.state"] as const;
  const clients = [...SERVICE, "blixard.network.published.result"] as const;
  return {
    question: "Do the services answer?",
    panels: [
      lines(
        { title: "VMs of each service", description: "`blixard service get NAME` says why a VM is idle.", min: 0 },
        members,
        max(members, select(networkServiceMemberCount)),
      ),
      lines(
        {
          title: "UDP clients from outside",
          description: "`connected` counts new clients per second. The other results count what was dropped.",
          unit: "ops",
        },
        clients,
        sum(clients, rate(networkPublishedConnections)),
      ),
      lines(
        { title: "Nodes with a floating address", description: "Each address should have exactly one.", min: 0 },
        [...SERVICE, "blixard.network.floating.address"],
        sum([...SERVICE, "blixard.network.floating.address"], select(networkFloatingAddressHeld)),
      ),
    ],
  };
}

function traffic(): Row {
  const bytes = [...VM, "network.io.direction"] as const;
  const drops = [...VM, "blixard.network.drop_reason"] as const;
  const rules = [...NETWORK, "blixard.network.rule.name"] as const;
  const queries = [...NETWORK, "blixard.network.dns.result"] as const;
  const width = 12;
  return {
    question: "Who talks, and what is refused?",
    panels: [
      lines(
        { title: "Traffic of the busiest VMs", description: "As the guests see it.", unit: "Bps", width },
        bytes,
        topk(10, sum(bytes, rate(vmNetworkIo))),
      ),
      lines(
        {
          title: "Dropped packets",
          description: "`blixard network flows NAME --refused` shows who sent them.",
          unit: "pps",
          width,
        },
        drops,
        topk(10, sum(drops, rate(vmNetworkDrops))),
      ),
      lines(
        {
          title: "Connections that each rule allows",
          description: "A rule that stays at 0 may not be needed.",
          unit: "ops",
          width,
        },
        rules,
        sum(rules, rate(networkRuleHits)),
      ),
      lines(
        {
          title: "DNS answers",
          description: "`unknown`: a guest asks for a name that does not exist.",
          unit: "ops",
          width,
        },
        queries,
        sum(queries, rate(networkDnsAnswers)),
      ),
    ],
  };
}

function nodes(): Row {
  const path = ["blixard.node.id", "blixard.peer.node_id", "blixard.network.path.state"] as const;
  const check = "`blixard network check NAME` says what to do.";
  const failing = (series: string): string => sum(NETWORK, `1 - ${series}`);
  return {
    question: "Do the networks work on all nodes?",
    panels: [
      lines(
        { title: "Broken paths", description: `Between two nodes. ${check}`, width: 6, min: 0 },
        path,
        named(select(networkPathState, { "blixard.network.path.state": { not: "good" } })),
      ),
      lines(
        { title: "Nodes that are behind", description: `They cannot apply changes. ${check}`, width: 6, min: 0 },
        NETWORK,
        failing(select(networkSynced)),
      ),
      lines(
        { title: "Programs that do not run", description: `For DNS, egress or services. ${check}`, width: 6, min: 0 },
        NETWORK,
        failing(select(networkProgramUp)),
      ),
      lines(
        {
          title: "Addresses in use",
          description: "A full network takes no more VMs.",
          unit: "percentunit",
          width: 6,
          min: 0,
        },
        NETWORK,
        max(NETWORK, select(networkAddressUtilization)),
      ),
    ],
  };
}
