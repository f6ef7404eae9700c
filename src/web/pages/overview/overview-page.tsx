/** Shows the problems that need attention and every service, then the VMs and the nodes. */
import type { VmUsage } from "#gen/api/blixard/v1/usage_pb.ts";
import type { SummarizeVmsResponse } from "#gen/api/blixard/v1/vm_pb.ts";
import { projectOrDefault } from "#model/project.ts";
import { toleranceText } from "#view/cluster-texts.ts";
import { countText } from "#view/counts.ts";
import { stateName } from "#view/vm-texts.ts";
import { projectOfAddress } from "../data/address.ts";
import { useSeesNodes } from "../data/caller.ts";
import { usePolled } from "../data/live-data.ts";
import { needsAttention, useProblems } from "../data/problems.ts";
import { useVmSummary } from "../data/vm-search.ts";
import { NodeTable, useCluster } from "../node/node-table.tsx";
import { Link } from "../parts/link.tsx";
import { NodeLink } from "../parts/node-link.tsx";
import { Loaded, PageHeader, Paragraph, Section, StateMark } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { ProblemList } from "../problem/problem-list.tsx";
import { NoProblems } from "../problem/problems-page.tsx";
import { CpuUsed, VmMemoryUsed } from "../usage/usage-bars.tsx";
import { USAGE_INTERVAL_MS } from "../usage/usage-section.tsx";
import { VmLink } from "../vm/vm-table.tsx";
import { CreateLink, NoVms } from "../vm/vms-page.tsx";
import { AllServices } from "./all-services.tsx";

const BUSIEST_VMS = 5;
/** The services must stay in sight. */
const SHOWN_PROBLEMS = 4;

export function OverviewPage() {
  return useSeesNodes() ? <ClusterOverview /> : <ProjectOverview />;
}

function ClusterOverview() {
  const state = useCluster();
  return (
    <>
      <PageHeader title={`Cluster ${state.value?.cluster.name ?? ""}`} aside={<CreateLink />} />
      <Workloads />
      <Loaded of={state}>
        {(known) => (
          <Section title="Nodes" aside={<Paragraph text={`The cluster tolerates ${toleranceText(known.cluster)}.`} />}>
            <NodeTable {...known} />
          </Section>
        )}
      </Loaded>
      <BusiestVms />
    </>
  );
}

function ProjectOverview() {
  return (
    <>
      <PageHeader title={`Project ${projectOrDefault(projectOfAddress())}`} aside={<CreateLink />} />
      <Workloads />
      <BusiestVms />
    </>
  );
}

function Workloads() {
  return (
    <>
      <UrgentProblems />
      <AllServices />
      <Loaded of={useVmSummary()}>
        {({ states }) => (states.length === 0 ? <NoVms /> : <StateCounts states={states} />)}
      </Loaded>
    </>
  );
}

function UrgentProblems() {
  const known = useProblems({ allProjects: true });
  return (
    <Loaded of={known}>
      {({ items }) => {
        const urgent = items.filter(needsAttention);
        if (urgent.length === 0) return known.failure === undefined && <NoProblems silencedCount={items.length} />;
        return (
          <Section title={countText(urgent.length, "problem")} aside={<Link href="/problems">Show all</Link>}>
            <ProblemList problems={urgent.slice(0, SHOWN_PROBLEMS)} />
          </Section>
        );
      }}
    </Loaded>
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
