/** Shows the members of a group, the traffic of its services, its versions, and why it has its count. */
import { useMemo } from "preact/hooks";
import {
  type Group,
  type GroupMember,
  type GroupVersion,
  ReleaseState,
  type Scaling,
} from "#gen/api/blixard/v1/group_pb.ts";
import { explainGroup, releaseReason, releaseStateName } from "#kinds/declared/group/group-texts.ts";
import { assignedOf } from "#kinds/declared/group/versions.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { changeTexts, groupTimeline } from "#view/group/release-texts.ts";
import { objectPath, releasePath, tracesPath, vmPath } from "#view/paths.ts";
import { planTrafficCharts } from "#view/service-traffic.ts";
import { timestampText } from "#view/time.ts";
import { usePolled } from "../data/live-data.ts";
import { TrafficCharts } from "../network/service-details.tsx";
import { Link } from "../parts/link.tsx";
import { NodeLink } from "../parts/node-link.tsx";
import { Loaded, Paragraph, Section, Sentence, StateMark, Time } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { EXPLAIN_INTERVAL_MS, Timeline } from "../parts/timeline.tsx";
import { MarkList, useHistory } from "../usage/usage-section.tsx";

/** Each service costs a call to every node. The others have their own pages. */
const MAXIMUM_CHARTED_SERVICES = 3;

interface GroupProps {
  readonly group: ObjectOf<Group>;
}

export function GroupDetails({ group }: GroupProps) {
  const { members = [], services = [] } = group.status ?? {};
  const id = group.metadata.id;
  const explained = usePolled(({ explain }, call) => explain.explainGroup({ name: id }, call), {
    key: id,
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  return (
    <>
      <Section title="Members" aside={<Link href={tracesPath("group", group.metadata.name)}>Show their traces</Link>}>
        <Paragraph text={explainGroup(group)} />
        {members.length > 0 && <MemberTable members={members} />}
      </Section>
      <Versions group={group} />
      {services.slice(0, MAXIMUM_CHARTED_SERVICES).map((service) => (
        <Traffic key={service} group={group} service={service} />
      ))}
      <Scalings scalings={assignedOf(group).scalings} />
      <Timeline explained={explained} />
    </>
  );
}

const memberColumns: readonly Column<GroupMember>[] = [
  { title: "Name", kind: "name", cell: ({ name }) => <Link href={vmPath(name)}>{name}</Link> },
  {
    title: "State",
    kind: "prose",
    cell({ problem, isLeaving }) {
      if (problem === "") return <StateMark state="serving" kind="running" />;
      if (isLeaving) return <StateMark state="leaving" kind="stopped" />;
      return (
        <>
          <StateMark state="not serving" />
          <Paragraph class="small muted" text={problem} />
        </>
      );
    },
  },
  { title: "Node", shownFrom: "medium", cell: ({ node }) => node !== "" && <NodeLink id={node} /> },
  { title: "Version", kind: "number", shownFrom: "medium", cell: ({ version }) => version },
  { title: "Restarts", kind: "number", shownFrom: "medium", cell: ({ restarts }) => restarts },
];

export function MemberTable({ members }: { readonly members: readonly GroupMember[] }) {
  return <Table label="Table of members" columns={memberColumns} rows={members} keyOf={({ name }) => name} />;
}

const markKinds: Readonly<Partial<Record<ReleaseState, string>>> = {
  [ReleaseState.SUCCEEDED]: "running",
  [ReleaseState.FAILED]: "failed",
  [ReleaseState.CANCELLED]: "stopped",
};

export function ReleaseMark({ version: { release } }: { readonly version: GroupVersion }) {
  return (
    <StateMark state={releaseStateName(release?.state)} kind={(release && markKinds[release.state]) ?? "starting"} />
  );
}

function Versions({ group }: GroupProps) {
  const { versions, goodVersion } = assignedOf(group);
  const columns: readonly Column<GroupVersion>[] = [
    {
      title: "Version",
      kind: "name",
      cell: ({ number }) => (
        <>
          <Link href={releasePath(group.metadata.name, number)}>Version {number}</Link>
          {number === goodVersion && <p class="small muted">the good one</p>}
        </>
      ),
    },
    {
      title: "Release",
      kind: "prose",
      cell: (version) => (
        <>
          <ReleaseMark version={version} />
          <Paragraph class="small muted" text={releaseReason(version)} />
        </>
      ),
    },
    {
      title: "Changes",
      kind: "prose",
      shownFrom: "medium",
      cell: (version) => <Sentence text={changeTexts(group, version).join("; ")} />,
    },
    { title: "By", shownFrom: "wide", cell: ({ created }) => created?.caller },
    { title: "Requested", shownFrom: "medium", cell: ({ created }) => <Time at={created?.time} /> },
  ];
  return (
    <Section title="Versions">
      <Table label="Table of versions" columns={columns} rows={versions} keyOf={({ number }) => String(number)} />
    </Section>
  );
}

function Traffic({ group, service }: GroupProps & { readonly service: string }) {
  const { loading, choices } = useHistory(({ usage }, history, call) =>
    usage.getServiceTraffic({ service, history }, call),
  );
  const traffic = loading.value;
  const charts = useMemo(() => traffic && planTrafficCharts(traffic, groupTimeline(group)), [traffic, group]);
  return (
    <Section title={`Traffic of service ${service}`} aside={choices}>
      <Loaded of={loading}>
        {(value) =>
          charts && (
            <>
              <TrafficCharts traffic={value} charts={charts} of={`group/${group.metadata.name}`} />
              <MarkList of={charts} />
            </>
          )
        }
      </Loaded>
      <p>
        <Link href={objectPath(serviceKind, service)}>Show the service and its timeline</Link>
      </p>
    </Section>
  );
}

const scalingColumns: readonly Column<Scaling>[] = [
  { title: "Count", kind: "name", cell: ({ fromCount, toCount }) => `${fromCount} → ${toCount}` },
  { title: "Why", kind: "prose", cell: ({ message }) => <Sentence text={message} /> },
  { title: "When", cell: ({ time }) => <Time at={time} /> },
];

function Scalings({ scalings }: { readonly scalings: readonly Scaling[] }) {
  if (scalings.length === 0) return null;
  return (
    <Section title="Scaling">
      <Table
        label="Changes of the count"
        columns={scalingColumns}
        rows={scalings}
        keyOf={({ time }) => timestampText(time)}
      />
    </Section>
  );
}
