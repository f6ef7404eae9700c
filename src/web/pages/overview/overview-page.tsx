/** Shows the problems that need attention, then the VMs and the nodes. */
import type { VmUsage } from "#gen/api/blixard/v1/usage_pb.ts";
import type { SummarizeVmsResponse } from "#gen/api/blixard/v1/vm_pb.ts";
import { projectOrDefault } from "#model/project.ts";
import { toleranceText } from "#view/cluster-texts.ts";
import { stateName } from "#view/vm-texts.ts";
import { projectOfAddress } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { useVmSummary } from "../data/vm-search.ts";
import { type ClusterState, NodeTable, useCluster } from "../node/node-table.tsx";
import { Link } from "../parts/link.tsx";
import { NodeLink } from "../parts/node-link.tsx";
import { Loaded, PageHeader, Paragraph, Section, StateMark } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { CpuUsed, VmMemoryUsed } from "../usage/usage-bars.tsx";
import { USAGE_INTERVAL_MS } from "../usage/usage-section.tsx";
import { VmLink } from "../vm/vm-table.tsx";
import { CreateLink, NoVms } from "../vm/vms-page.tsx";
import { AllProblems } from "./all-problems.tsx";

const BUSIEST_VMS = 5;

export function OverviewPage() {
  const summary = useVmSummary();
  const state = useCluster();
  // Users of single projects do not see the cluster.
  const isOfProject = state.failure?.code === "PERMISSION_DENIED";
  const failure = summary.failure ?? (isOfProject ? undefined : state.failure);
  const value = isOfProject || state.value !== undefined ? summary.value : undefined;
  const title = isOfProject
    ? `Project ${projectOrDefault(projectOfAddress())}`
    : `Cluster ${state.value?.cluster.name ?? ""}`;
  return (
    <>
      <PageHeader title={title} aside={<CreateLink />} />
      <Loaded of={{ value, failure }}>
        {(vms) => <Overview vms={vms} state={state.value} isCurrent={failure === undefined} />}
      </Loaded>
    </>
  );
}

interface OverviewProps {
  readonly vms: SummarizeVmsResponse;
  readonly state: ClusterState | undefined;
  readonly isCurrent: boolean;
}

function Overview({ vms: { states }, state, isCurrent }: OverviewProps) {
  return (
    <>
      <AllProblems state={state} isCurrent={isCurrent} />
      {states.length === 0 ? <NoVms /> : <StateCounts states={states} />}
      {state && (
        <Section title="Nodes" aside={<Paragraph text={`The cluster tolerates ${toleranceText(state.cluster)}.`} />}>
          <NodeTable {...state} />
        </Section>
      )}
      <BusiestVms />
    </>
  );
}

function StateCounts({ states }: Pick<SummarizeVmsResponse, "states">) {
  return (
    <ul class="counts" aria-label="VMs by state">
      {states.map(({ state, count }) => (
        <li key={state}>
          <Link href={`/vms?state=${stateName(state)}`}>
            <span>
              <strong>{count.toLocaleString("en")}</strong> {count === 1 ? "VM" : "VMs"}
            </span>{" "}
            <StateMark state={stateName(state)} />
          </Link>
        </li>
      ))}
    </ul>
  );
}

const busyColumns: readonly Column<VmUsage>[] = [
  { title: "VM", kind: "name", cell: (vm) => <VmLink vm={vm} /> },
  { title: "Node", shownFrom: "medium", cell: ({ nodeId }) => <NodeLink id={nodeId} /> },
  { title: "CPU", cell: ({ usage, vcpus }) => <CpuUsed amount={usage?.cpu} total={vcpus} /> },
  { title: "Memory", shownFrom: "medium", cell: (vm) => <VmMemoryUsed of={vm} /> },
];

function BusiestVms() {
  const { value } = usePolled(({ usage }, call) => usage.listVmUsage({ limit: BUSIEST_VMS }, call), {
    intervalMs: USAGE_INTERVAL_MS,
  });
  if (value === undefined || value.vms.length === 0) return null;
  return (
    <Section title="Busiest VMs">
      <Table label="VMs that use the most CPU" columns={busyColumns} rows={value.vms} keyOf={({ vmId }) => vmId} />
    </Section>
  );
}
