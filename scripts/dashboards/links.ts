/** Links between dashboards. They keep the time range and the selected nodes. */
import { labelName, type Label } from "./promql.ts";
import type { Link } from "./panels.ts";

export const uids = {
  fleet: "blixard-fleet",
  node: "blixard-node",
  vm: "blixard-vm",
  consensus: "blixard-consensus",
  rpc: "blixard-rpc",
  peers: "blixard-peers",
  networks: "blixard-networks",
  edge: "blixard-edge",
  calls: "blixard-calls",
  telemetry: "blixard-telemetry",
} as const;

/** Link to the node of a series or row. */
export function nodeLink(at: "series" | "row"): Link {
  return { title: "Open this node", url: url(uids.node, "job", { node: valueOf("blixard.node.id", at) }) };
}

/** Link to the VM of a series or row. */
export function vmLink(at: "series" | "row"): Link {
  const project = at === "series" ? valueOf("blixard.project.name", at) : "${__data.fields.Project}";
  return { title: "Open this VM", url: url(uids.vm, "job,node", { project, vm: valueOf("blixard.vm.name", at) }) };
}

/** Link to another dashboard with the same selection. */
export function dashboardLink(title: string, uid: string): Link {
  return { title, url: url(uid, "job,node", {}) };
}

function url(uid: string, kept: string, set: Readonly<Record<string, string>>): string {
  const parameters = [
    "var-datasource=${datasource}",
    ...kept.split(",").map((name) => `\${${name}:queryparam}`),
    ...Object.entries(set).map(([name, value]) => `var-${name}=${value}`),
    "${__url_time_range}",
  ];
  return `/d/${uid}?${parameters.join("&")}`;
}

function valueOf(label: Label, at: "series" | "row"): string {
  return at === "series" ? `\${__field.labels.${labelName(label)}}` : "${__value.text}";
}
