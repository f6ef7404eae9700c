/** Nodes with their health and role, what VMs have reserved on them, and what is used. */
import type { GetClusterStatusResponse } from "#gen/api/blixard/v1/cluster_pb.ts";
import type { Node } from "#gen/api/blixard/v1/node_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { healthOf, nodeRole, nodeState } from "#view/node-texts.ts";
import { type Polled, usePolled } from "../data/live-data.ts";
import { NodeLink } from "../parts/node-link.tsx";
import { Bar, Loaded, PageHeader, StateMark } from "../parts/parts.tsx";
import { byName, type Column, Table } from "../parts/table.tsx";
import { BytesUsed, CpuUsed } from "../usage/usage-bars.tsx";
import { USAGE_INTERVAL_MS } from "../usage/usage-section.tsx";

const MAXIMUM_MEASURED_NODES = 1_000;

export interface ClusterState {
  readonly nodes: readonly Node[];
  readonly cluster: GetClusterStatusResponse;
}

export function useCluster(): Polled<ClusterState> {
  return usePolled(async (calls, call) => {
    const [{ nodes }, cluster] = await Promise.all([
      calls.nodes.listNodes({}, call),
      calls.cluster.getClusterStatus({}, call),
    ]);
    return { nodes, cluster };
  });
}

export function NodesPage() {
  return (
    <>
      <PageHeader title="Nodes">
        <p class="muted">
          A VM keeps what is reserved for it until it is deleted, also on the node of its disk copy, so that it can
          start there. What is used includes the host's own programs.
        </p>
      </PageHeader>
      <Loaded of={useCluster()}>{(state) => <NodeTable {...state} />}</Loaded>
    </>
  );
}

export function NodeTable({ nodes, cluster }: ClusterState) {
  const { value: measured } = usePolled(
    ({ usage }, call) => usage.listNodeUsage({ limit: MAXIMUM_MEASURED_NODES }, call),
    { intervalMs: USAGE_INTERVAL_MS },
  );
  const usageOf = ({ id }: Node) => measured?.nodes.find(({ nodeId }) => nodeId === id);
  const columns: readonly Column<Node>[] = [
    { title: "Node", kind: "name", cell: nodeLink },
    {
      title: "State",
      cell: (node) => (
        <>
          <NodeMark node={node} />
          <p class="muted small">{nodeRole(node, cluster)}</p>
        </>
      ),
    },
    { title: "VMs", kind: "number", cell: ({ vmCount }) => vmCount.toLocaleString("en") },
    {
      title: "CPU",
      shownFrom: "medium",
      cell: (node) => (
        <>
          <Reserved node={node} resource="vcpus" />
          <CpuUsed amount={usageOf(node)?.usage?.cpu} total={usageOf(node)?.cpus} />
        </>
      ),
    },
    {
      title: "Memory",
      shownFrom: "medium",
      cell: (node) => (
        <>
          <Reserved node={node} resource="memoryBytes" />
          <BytesUsed amount={usageOf(node)?.usage?.memoryBytes} total={usageOf(node)?.memoryLimitBytes} />
        </>
      ),
    },
    { title: "Disk", shownFrom: "wide", cell: (node) => <Reserved node={node} resource="diskBytes" /> },
  ];
  return <Table label="All nodes" columns={columns} rows={byName(nodes, ({ id }) => id)} keyOf={({ id }) => id} />;
}

export function nodeLink({ id }: Node) {
  return <NodeLink id={id} />;
}

export function NodeMark({ node }: { readonly node: Node }) {
  const kind = ({ good: "running", limited: "pending", lost: "failed" } as const)[healthOf(node)];
  return <StateMark state={nodeState(node)} kind={kind} />;
}

type Resource = "vcpus" | "memoryBytes" | "diskBytes";

export function Reserved({ node, resource }: { readonly node: Node; readonly resource: Resource }) {
  const amount = Number(node.allocated?.[resource] ?? 0);
  const total = Number(node.capacity?.[resource] ?? 0);
  const text =
    resource === "vcpus" ? `${amount} of ${total} vCPUs` : `${approximateSize(amount)} of ${approximateSize(total)}`;
  return <Bar amount={amount} total={total} text={text} meaning="reserved" />;
}
