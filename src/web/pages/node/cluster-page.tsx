/** The servers that keep the store, how well the nodes reach each other, and the leader's control loops. */
import type { ClusterMember, ControlLoop } from "#gen/api/blixard/v1/cluster_pb.ts";
import type { Node } from "#gen/api/blixard/v1/node_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { changesText, leaderText, memberHealth, memberName, memberRole, toleranceText } from "#view/cluster-texts.ts";
import { clockText, hasWrongClock, nodeRole, roundTripText } from "#view/node-texts.ts";
import { shortDuration, timestampMs } from "#view/time.ts";
import { NodeLink } from "../parts/node-link.tsx";
import { Loaded, PageHeader, Properties, Section, Sentence, StateMark, Time } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { EndedProblems, OpenProblems } from "../problem/subject-problems.tsx";
import { type ClusterState, nodeLink, NodeMark, useCluster } from "./node-table.tsx";

export function ClusterPage() {
  return (
    <>
      <PageHeader title="Members and peers" />
      <OpenProblems subject="cluster" />
      <Loaded of={useCluster()}>{(state) => <Cluster {...state} />}</Loaded>
      <EndedProblems subject="cluster" />
    </>
  );
}

function Cluster({ cluster, nodes }: ClusterState) {
  const peerColumns: readonly Column<Node>[] = [
    { title: "Node", kind: "name", cell: nodeLink },
    { title: "State", cell: (node) => <NodeMark node={node} /> },
    { title: "Role", shownFrom: "medium", cell: (node) => nodeRole(node, cluster) },
    { title: "Round trip", kind: "number", cell: (node) => roundTripText(node) || "–" },
    {
      title: "Clock",
      kind: "number",
      shownFrom: "medium",
      cell: (node) =>
        hasWrongClock(node) ? <StateMark state={clockText(node)} kind="failed" /> : clockText(node) || "–",
    },
    { title: "Version", shownFrom: "medium", cell: ({ version }) => version },
  ];
  return (
    <>
      <Section title={`Cluster ${cluster.name}`}>
        <Properties
          of={[
            ["Tolerates", toleranceText(cluster)],
            ["Leader", leaderText(cluster)],
            ["Store", `${cluster.storeKind} etcd ${cluster.storeVersion}`.trim()],
            ["ID", cluster.clusterId],
          ]}
        />
      </Section>
      <Section title="Members" aside={<p>They keep the store. A majority must confirm every change.</p>}>
        <Table label="All members" columns={memberColumns} rows={cluster.members} keyOf={({ memberId }) => memberId} />
      </Section>
      <Section title="Peers" aside={<p>As measured by the server that answers this console.</p>}>
        <Table label="All peers" columns={peerColumns} rows={nodes} keyOf={({ id }) => id} />
      </Section>
      {cluster.controlLoops.length === 0 ? null : (
        <Section title="Control loops of the leader">
          <Table
            label="All control loops"
            columns={loopColumns}
            rows={cluster.controlLoops}
            keyOf={({ name }) => name}
          />
        </Section>
      )}
    </>
  );
}

/** A member that never reported has no values. */
function reported(title: string, text: (member: ClusterMember) => string): Column<ClusterMember> {
  return { title, kind: "number", shownFrom: "medium", cell: (member) => member.reportTime && text(member) };
}

const memberColumns: readonly Column<ClusterMember>[] = [
  {
    title: "Server",
    kind: "name",
    cell: (member) => (member.nodeId === "" ? memberName(member) : <NodeLink id={member.nodeId} />),
  },
  { title: "Role", cell: memberRole },
  {
    title: "Health",
    cell: (member) => <StateMark state={memberHealth(member)} kind={member.healthy ? "running" : "failed"} />,
  },
  reported("Term", ({ raftTerm }) => String(raftTerm)),
  reported("Index", ({ raftIndex }) => raftIndex.toLocaleString("en")),
  reported("Database", ({ databaseSizeBytes }) => approximateSize(databaseSizeBytes)),
  { title: "Version", shownFrom: "wide", cell: ({ version }) => version },
  { title: "Reported", shownFrom: "wide", cell: ({ reportTime }) => <Time at={reportTime} /> },
];

const loopColumns: readonly Column<ControlLoop>[] = [
  { title: "Loop", kind: "name", cell: ({ name }) => name },
  { title: "Last pass", shownFrom: "medium", cell: ({ startTime }) => <Time at={startTime} /> },
  {
    title: "Took",
    kind: "number",
    shownFrom: "medium",
    cell: ({ duration }) => shortDuration(timestampMs(duration) ?? 0),
  },
  {
    title: "Did",
    kind: "prose",
    cell: ({ changes, lastError }) => (
      <>
        {changesText(changes)}
        {lastError === undefined ? null : (
          <p class="problem small">
            It failed <Time at={lastError.time} />: <Sentence text={lastError.message} />
          </p>
        )}
      </>
    ),
  },
];
