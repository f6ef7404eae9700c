/** Shows the traffic of a service, and its VMs with their checks and their part of that traffic. */
import { useMemo } from "preact/hooks";
import type { TimelineEntry } from "#gen/api/blixard/v1/explain_pb.ts";
import type { Service, ServiceMember } from "#gen/api/blixard/v1/service_pb.ts";
import type { GetServiceTrafficResponse, MemberTraffic } from "#gen/api/blixard/v1/usage_pb.ts";
import { countText } from "#view/counts.ts";
import { vmPath } from "#view/paths.ts";
import { checkText, memberFigures, planTrafficCharts, RECENT_TEXT, trafficProperties } from "#view/service-traffic.ts";
import { useEventsOfService } from "../data/group-events.ts";
import { usePolled } from "../data/live-data.ts";
import { Link } from "../parts/link.tsx";
import { NodeLink } from "../parts/node-link.tsx";
import { Loaded, Properties, Section, Sentence, StateMark, Time } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { EXPLAIN_INTERVAL_MS, Timeline } from "../parts/timeline.tsx";
import { ChartGrid, useHistory } from "../usage/usage-section.tsx";

export function ServiceDetails({ service }: { readonly service: Service }) {
  const { loading, choices } = useHistory(({ usage }, history, call) =>
    usage.getServiceTraffic({ service: service.metadata?.name ?? "", history }, call),
  );
  const events = useEventsOfService(service.metadata?.name ?? "");
  const id = service.metadata?.id ?? "";
  const explained = usePolled(({ explain }, call) => explain.explainService({ name: id }, call), {
    key: id,
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  return (
    <>
      <Section title="Traffic" aside={choices}>
        <Loaded of={loading}>{(traffic) => <TrafficCharts traffic={traffic} events={events} />}</Loaded>
      </Section>
      <Members service={service} traffic={loading.value?.members ?? []} />
      <Timeline explained={explained} />
    </>
  );
}

interface TrafficChartsProps {
  readonly traffic: GetServiceTrafficResponse;
  readonly events: readonly TimelineEntry[] | undefined;
}

export function TrafficCharts({ traffic, events }: TrafficChartsProps) {
  const all = useMemo(() => planTrafficCharts(traffic, events), [traffic, events]);
  const properties = trafficProperties(traffic);
  const note = "The nodes count what comes through routes and published TCP ports, but not what other VMs send.";
  return (
    <>
      {properties.some(([, text]) => text !== "") && <Properties of={properties} />}
      {all.charts.length === 0 ? (
        <p class="muted">There is nothing to draw yet. {note}</p>
      ) : (
        <ChartGrid all={all} note={note} />
      )}
    </>
  );
}

function Members({ service, traffic }: { readonly service: Service; readonly traffic: readonly MemberTraffic[] }) {
  const { members = [], selectedCount = 0 } = service.status ?? {};
  if (members.length === 0) return null;
  const byName = new Map(traffic.map((each) => [each.vmName, each]));
  const figures = memberFigures.map(([title, text], index): Column<ServiceMember> => ({
    title,
    kind: "number",
    // A phone has room for one figure.
    shownFrom: title === "Failed" ? undefined : index === 0 ? "medium" : "wide",
    cell({ vmName }) {
      const counted = byName.get(vmName);
      return counted === undefined ? "" : text(counted);
    },
  }));
  const columns: readonly Column<ServiceMember>[] = [
    { title: "Name", kind: "name", cell: ({ vmName }) => <Link href={vmPath(vmName)}>{vmName}</Link> },
    {
      title: "State and last check",
      kind: "prose",
      cell: (member) => <MemberState member={member} service={service} />,
    },
    { title: "Node", shownFrom: "medium", cell: ({ nodeId }) => nodeId !== "" && <NodeLink id={nodeId} /> },
    { title: "Address", shownFrom: "wide", cell: ({ address }) => address },
    ...(traffic.length === 0 ? [] : figures),
  ];
  return (
    <Section title="VMs" aside={traffic.length === 0 ? undefined : <p>The figures cover {RECENT_TEXT}.</p>}>
      <Table label="VMs of the service" columns={columns} rows={members} keyOf={({ vmName }) => vmName} />
      {selectedCount > members.length && (
        <p class="muted">It selects {countText(selectedCount - members.length, "more VM")}.</p>
      )}
    </Section>
  );
}

function MemberState({ member, service }: { readonly member: ServiceMember; readonly service: Service }) {
  const { problem, check } = member;
  return (
    <>
      {problem === "" ? <StateMark state="serving" kind="running" /> : <StateMark state="not serving" kind="failed" />}
      <p class="small muted">
        <Sentence text={checkText(member, service)} />
        {check?.passing === (problem === "") && (
          <>
            {" "}
            (<Time at={check.time} isDuration />)
          </>
        )}
      </p>
    </>
  );
}
