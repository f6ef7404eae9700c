/** Shows a service: its summary, one timeline that joins its events with its charts, and its VMs. */
import { useMemo } from "preact/hooks";
import type { ServiceSummary } from "#gen/api/blixard/v1/explain_pb.ts";
import type { Service, ServiceMember } from "#gen/api/blixard/v1/service_pb.ts";
import type { GetServiceTrafficResponse, MemberTraffic } from "#gen/api/blixard/v1/usage_pb.ts";
import { countText } from "#view/counts.ts";
import { objectPath, requestsPath, tracesPath, vmPath } from "#view/paths.ts";
import { isRoutine } from "#view/service-summary.ts";
import { checkText, memberFigures, planTrafficCharts, RECENT_TEXT, trafficProperties } from "#view/service-traffic.ts";
import type { Charts } from "#view/usage-charts.ts";
import { parameterOf, setParameters } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { Link } from "../parts/link.tsx";
import { NodeLink } from "../parts/node-link.tsx";
import { Loaded, Properties, Section, Sentence, StateMark, Time } from "../parts/parts.tsx";
import { byName, type Column, Table } from "../parts/table.tsx";
import { Entries, EXPLAIN_INTERVAL_MS } from "../parts/timeline.tsx";
import { ChartGrid, useHistory } from "../usage/usage-section.tsx";
import { Addresses, Health, LastRelease } from "./service-summary.tsx";

export function ServiceDetails({ service }: { readonly service: Service }) {
  const { id = "", name = "" } = service.metadata ?? {};
  const { loading, choices } = useHistory(({ usage }, history, call) =>
    usage.getServiceTraffic({ service: name, history }, call),
  );
  const summary = usePolled(({ explain }, call) => explain.summarizeServices({ name: id }, call), { key: id });
  const [known] = summary.value?.services ?? [];
  const explained = usePolled(({ explain }, call) => explain.explainService({ name: id }, call), {
    key: id,
    revision: [known?.servingCount, known?.problem?.id, known?.lastRelease?.state].join(),
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  const entries = explained.value?.entries;
  const notable = useMemo(() => entries?.filter((entry) => !isRoutine(entry)) ?? [], [entries]);
  const charts = useMemo(() => loading.value && planTrafficCharts(loading.value, notable), [loading.value, notable]);
  const hasCharts = charts !== undefined && charts.charts.length > 0;
  const withRoutine = parameterOf("routine") !== "";
  return (
    <>
      <Loaded of={summary}>{() => known && <Summary of={known} />}</Loaded>
      <Section title="Timeline" aside={choices}>
        <div class={hasCharts ? "columns with-charts" : "columns without-charts"}>
          <div>
            <Loaded of={loading}>
              {(traffic) => charts && <TrafficCharts traffic={traffic} charts={charts} of={tracedAs(known)} />}
            </Loaded>
          </div>
          <div>
            <Loaded of={explained}>
              {(value) => (
                <Entries entries={withRoutine ? value.entries : notable} marks={hasCharts ? charts.marks : []} />
              )}
            </Loaded>
            <label>
              <input
                type="checkbox"
                checked={withRoutine}
                onChange={() => setParameters({ routine: withRoutine ? "" : "yes" })}
              />{" "}
              Also show when VMs joined, began to serve and left
            </label>
          </div>
        </div>
      </Section>
      <Members service={service} traffic={loading.value?.members ?? []} />
    </>
  );
}

/** Traces know routes and groups, but no services. */
function tracedAs(summary: ServiceSummary | undefined): string {
  const { routes = [], groups = [] } = summary ?? {};
  return routes.length === 1 ? `route/${routes[0]}` : groups.length === 1 ? `group/${groups[0]}` : "";
}

function Summary({ of: summary }: { readonly of: ServiceSummary }) {
  const { urls, routes, groups } = summary;
  return (
    <Section title="Summary">
      <dl>
        <dt>Health</dt>
        <dd>
          <Health of={summary} />
        </dd>
        <dt>URL</dt>
        <dd>
          <Addresses urls={urls} />
        </dd>
        <dt>Last release</dt>
        <dd>
          <LastRelease of={summary} />
        </dd>
        <Parts title="Routes" kind="route" names={routes} />
        <Parts title="Groups" kind="group" names={groups} />
      </dl>
    </Section>
  );
}

interface PartsProps {
  readonly title: string;
  readonly kind: "route" | "group";
  readonly names: readonly string[];
}

function Parts({ title, kind, names }: PartsProps) {
  return (
    <>
      {names.length > 0 && <dt>{title}</dt>}
      {names.map((name) => (
        <dd key={name}>
          <Link href={objectPath({ plural: `${kind}s` }, name)}>{name}</Link> ·{" "}
          <Link href={tracesPath(kind, name)} aria-label={`Traces of the ${kind} ${name}`}>
            Traces
          </Link>
        </dd>
      ))}
    </>
  );
}

interface TrafficChartsProps {
  readonly traffic: GetServiceTrafficResponse;
  readonly charts: Charts;
  /** A chart leads to the traces of this group or route. Empty: to those of the project. */
  readonly of: string;
}

export function TrafficCharts({ traffic, charts, of }: TrafficChartsProps) {
  const properties = trafficProperties(traffic);
  const note = "The nodes count what comes through routes and published TCP ports, but not what other VMs send.";
  return (
    <>
      {properties.some(([, text]) => text !== "") && <Properties of={properties} />}
      {charts.charts.length === 0 ? (
        <p class="muted">There was no traffic in this time. {note}</p>
      ) : (
        <ChartGrid all={charts} note={note} pathOf={(period) => requestsPath(period, { of })} />
      )}
    </>
  );
}

function Members({ service, traffic }: { readonly service: Service; readonly traffic: readonly MemberTraffic[] }) {
  const { members = [], selectedCount = 0 } = service.status ?? {};
  if (members.length === 0) return null;
  const rows = byName(members, ({ problem, vmName }) => `${Number(problem === "")} ${vmName}`);
  const trafficByName = new Map(traffic.map((each) => [each.vmName, each]));
  const figures = memberFigures.map(([title, text], index): Column<ServiceMember> => ({
    title,
    kind: "number",
    // A phone has room for one figure.
    shownFrom: title === "Failed" ? undefined : index === 0 ? "medium" : "wide",
    cell({ vmName }) {
      const counted = trafficByName.get(vmName);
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
      <Table label="VMs of the service" columns={columns} rows={rows} keyOf={({ vmName }) => vmName} />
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
