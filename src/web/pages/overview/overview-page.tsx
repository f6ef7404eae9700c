/** What needs attention, then the VMs and the nodes. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { useMemo } from "preact/hooks";
import type { VmUsage } from "#gen/api/blixard/v1/usage_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { toleranceText } from "#view/cluster-texts.ts";
import { countText } from "#view/counts.ts";
import { listProblems, type Problem } from "#view/problems.ts";
import { countStates } from "#view/vm-selection.ts";
import { projectOfAddress } from "../data/address.ts";
import { type LiveVms, usePolled } from "../data/live-data.ts";
import { type ClusterState, NodeTable, useCluster } from "../node/node-table.tsx";
import { Loaded, PageHeader, Section, Sentence, StateMark, Time } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { BytesUsed, CpuUsed } from "../usage/usage-bars.tsx";
import { USAGE_INTERVAL_MS } from "../usage/usage-section.tsx";
import { VmLink } from "../vm/vm-table.tsx";
import { CreateLink, NoVms, VmsPage } from "../vm/vms-page.tsx";

const SHOWN_PROBLEMS = 20;
const BUSIEST_VMS = 5;

export function OverviewPage({ all, search }: { readonly all: LiveVms; readonly search: string }) {
  const state = useCluster();
  // Users of single projects do not see the cluster.
  if (state.failure?.code === "PERMISSION_DENIED") return <VmsPage all={all} search={search} />;
  const failure = all.failure ?? state.failure;
  const value = all.value && state.value && { vms: all.value, ...state.value };
  return (
    <>
      <PageHeader
        title={state.value === undefined ? "Cluster" : `Cluster ${state.value.cluster.name}`}
        aside={<CreateLink />}
      />
      <Loaded of={{ ...all, value, failure }}>
        {(known) => <Overview {...known} isCurrent={failure === undefined} />}
      </Loaded>
    </>
  );
}

function Overview({
  vms,
  nodes,
  cluster,
  isCurrent,
}: ClusterState & { readonly vms: readonly Vm[]; readonly isCurrent: boolean }) {
  const problems = useMemo(() => listProblems({ vms, nodes, cluster }), [vms, nodes, cluster]);
  const counts = useMemo(() => countStates(vms), [vms]);
  const tolerance = (
    <p>
      <Sentence text={`The cluster tolerates ${toleranceText(cluster)}.`} />
    </p>
  );
  return (
    <>
      {/* With old data, nobody knows that there is no problem. */}
      {problems.length === 0 && !isCurrent ? null : <Problems problems={problems} />}
      {vms.length === 0 ? (
        <NoVms />
      ) : (
        <ul class="counts" aria-label="VMs by state">
          {counts.map(([state, count]) => (
            <li key={state}>
              <a href={`/vms?state=${state}`}>
                <span>
                  <strong>{count.toLocaleString("en")}</strong> {count === 1 ? "VM" : "VMs"}
                </span>{" "}
                <StateMark state={state} />
              </a>
            </li>
          ))}
        </ul>
      )}
      <Section title="Nodes" aside={tolerance}>
        <NodeTable nodes={nodes} cluster={cluster} />
      </Section>
      <BusiestVms />
    </>
  );
}

const busyColumns: readonly Column<VmUsage>[] = [
  { title: "VM", kind: "name", cell: (vm) => <VmLink vm={vm} /> },
  { title: "Node", shownFrom: "medium", cell: ({ nodeId }) => nodeId },
  { title: "CPU", cell: ({ usage, vcpus }) => <CpuUsed amount={usage?.cpu} total={vcpus} /> },
  {
    title: "Memory",
    shownFrom: "medium",
    cell: ({ usage, memoryLimitBytes }) => (
      <BytesUsed amount={usage?.guestMemoryBytes ?? usage?.memoryBytes} total={memoryLimitBytes} />
    ),
  },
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

function Problems({ problems }: { readonly problems: readonly Problem[] }) {
  const project = projectOfAddress();
  if (problems.length === 0)
    return (
      <div class="notice" data-kind="fine">
        <p>
          <strong>No problems.</strong> Every node responds, and every VM
          {project === "" ? "" : ` of project ${project}`} is in the state that was requested.
        </p>
      </div>
    );
  return (
    <Section title={countText(problems.length, "problem")}>
      <ul class="problems">
        {problems.slice(0, SHOWN_PROBLEMS).map(({ id, severity, title, reason, path, sinceMs }) => (
          <li key={id} data-kind={severity}>
            <h3>{path === undefined ? title : <a href={path}>{title}</a>}</h3>
            {sinceMs === undefined ? null : <Time at={timestampFromMs(Math.round(sinceMs))} />}
            <p>
              <Sentence text={reason} />
            </p>
          </li>
        ))}
      </ul>
      {problems.length <= SHOWN_PROBLEMS ? null : <p>{problems.length - SHOWN_PROBLEMS} more are not shown.</p>}
    </Section>
  );
}
