/** Shows a private network's map and flows, why a flow is refused, and the problems on its nodes. */
import { isMessage } from "@bufbuild/protobuf";
import type { CallOptions } from "@connectrpc/connect";
import { ConnectionService, type Flow, type InspectNetworkResponse } from "#gen/api/blixard/v1/connection_pb.ts";
import { type Service, ServiceSchema } from "#gen/api/blixard/v1/service_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { OUTSIDE } from "#model/network/network-texts.ts";
import { countText } from "#view/counts.ts";
import { MAXIMUM_ENDS } from "#view/map-layout.ts";
import {
  canExplain,
  type EndState,
  flowPortText,
  type MapEnd,
  type MapSubjects,
  type NetworkMap,
  planNetworkMap,
  stateOfEnd,
} from "#view/network-map.ts";
import { networkProblemTexts } from "#view/object-texts.ts";
import { objectPath, vmPath } from "#view/paths.ts";
import { parameterOf, setParameters } from "../data/address.ts";
import { useMay } from "../data/caller.ts";
import { usePolled } from "../data/live-data.ts";
import { listAll, type NodeCalls } from "../data/node-calls.ts";
import { NodeLink } from "../parts/node-link.tsx";
import { Loaded, Paragraph, Section, Sentence, StateMark, Warnings } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { MapPicture } from "./network-map.tsx";

/** Every node of the network is asked. */
const INTERVAL_MS = 10_000;
/** An explanation opens a connection, so it is not repeated often. */
const EXPLAIN_INTERVAL_MS = 60_000;
const kindNames = { vm: "VM", service: "service", outside: "clients", address: "address", deleted: "deleted" };

function lookOf({ kind, name }: MapEnd, state: EndState | undefined) {
  const path = kind === "vm" ? vmPath(name) : kind === "service" ? objectPath(serviceKind, name) : "";
  return { text: `${kindNames[kind]}${state ? `, ${state.text}` : ""}`, like: state?.like, path };
}

export function NetworkDetails({ name }: { readonly name: string }) {
  const inspected = usePolled((calls, call) => readNetwork(calls, name, call), { intervalMs: INTERVAL_MS });
  return <Loaded of={inspected}>{(value) => <Details {...value} />}</Loaded>;
}

async function readNetwork(
  { connections, objects, vms }: NodeCalls,
  network: string,
  call: CallOptions,
): Promise<DetailsProps> {
  const [report, inside, { items }] = await Promise.all([
    connections.inspectNetwork({ name: network }, call),
    vms.searchVms({ network, pageSize: MAXIMUM_ENDS }, call),
    listAll(objects(serviceKind).list, call, (page) => page.items.filter((item) => isMessage(item, ServiceSchema))),
  ]);
  const own = items.filter(({ spec }) => spec?.network === network);
  const membersOf = ({ status }: Service): readonly string[] => status?.members.map(({ vmName }) => vmName) ?? [];
  const services = new Map(own.map((service) => [service.metadata?.name ?? "", membersOf(service)]));
  const subjects = {
    flows: report.flows,
    services,
    vms: inside.vms.map(({ name }) => name),
    vmCount: inside.matchCount,
  };
  const map = planNetworkMap(subjects);
  // In a large network, the VMs with flows need not be among the first. They may also be deleted by now.
  const missing = map.ends.filter(({ kind, name }) => kind === "vm" && !subjects.vms.includes(name));
  const others = await Promise.all(missing.map(({ name }) => vms.getVm({ vm: name }, call).catch(() => undefined)));
  const known = [...inside.vms, ...others.flatMap((answer) => answer?.vm ?? [])];
  return { report, subjects, map, stateOf: (end) => stateOfEnd(end, known, own) };
}

interface DetailsProps {
  readonly report: InspectNetworkResponse;
  readonly subjects: MapSubjects;
  readonly map: NetworkMap;
  readonly stateOf: (end: MapEnd) => EndState | undefined;
}

function Details({ report: { flows, nodes, truncated }, subjects, map, stateOf }: DetailsProps) {
  const mayExplain = useMay()(ConnectionService.method.explainConnection);
  const keyOf = (flow: Flow): string => `${flow.source} ${targetText(flow)} ${flow.refused}`;
  // An explanation opens a connection, so an address can only ask for that of a flow that exists.
  const asked = flows.find((flow) => keyOf(flow) === parameterOf("why"));
  const columns: readonly Column<Flow>[] = [
    { title: "From", kind: "name", cell: ({ source }) => source },
    { title: "To", kind: "prose", cell: (flow) => <Sentence text={targetText(flow)} /> },
    {
      title: "Verdict",
      cell: ({ refused }) => (
        <StateMark state={refused ? "refused" : "allowed"} kind={refused ? "failed" : "running"} />
      ),
    },
    { title: "Packets", kind: "number", shownFrom: "medium", cell: ({ packets }) => packets.toLocaleString("en") },
    { title: "Bytes", kind: "number", shownFrom: "medium", cell: ({ bytes }) => approximateSize(bytes) },
    {
      title: "Actions",
      kind: "controls",
      cell: (flow) =>
        mayExplain &&
        canExplain(flow, subjects) && (
          <button
            type="button"
            aria-label={`Why: ${flow.source} to ${targetText(flow)}`}
            onClick={() => setParameters({ why: keyOf(flow) })}
          >
            Why
          </button>
        ),
    },
  ];
  return (
    <>
      <Warnings of={networkProblemTexts({ nodes })} isFailure />
      <Section title="Map" aside={<p>Red lines were refused. Dotted ones lead from a service to its VMs.</p>}>
        {map.ends.length === 0 ? (
          <p class="muted">No VM is in this network yet.</p>
        ) : (
          <MapPicture label="Map of the network" map={map} describe={(end) => lookOf(end, stateOf(end))} />
        )}
        {map.hiddenCount === 0 ? null : (
          <p class="muted">{countText(map.hiddenCount, "more name")} did not fit on the map.</p>
        )}
      </Section>
      <Section
        title="Flows"
        aside={<p>These are the flows of the last minutes{truncated ? ", as many as the nodes keep" : ""}.</p>}
      >
        <div role="status">{asked === undefined ? null : <Explanation key={keyOf(asked)} flow={asked} />}</div>
        {flows.length === 0 ? (
          <p class="muted">There were no connections.</p>
        ) : (
          <Table label="Flows" columns={columns} rows={flows} keyOf={keyOf} />
        )}
      </Section>
      {nodes.length === 0 ? null : (
        <Section title="Nodes">
          <Table label="Nodes of the network" columns={nodeColumns} rows={nodes} keyOf={({ nodeId }) => nodeId} />
        </Section>
      )}
    </>
  );
}

function targetText(flow: Flow): string {
  return `${flow.targetIsService === true ? "service " : ""}${flow.target} ${flowPortText(flow)}`;
}

const nodeColumns: readonly Column<InspectNetworkResponse["nodes"][number]>[] = [
  { title: "Node", kind: "name", cell: ({ nodeId }) => <NodeLink id={nodeId} /> },
  {
    title: "State",
    cell: ({ problems }) =>
      problems.length > 0 ? (
        <StateMark state="has problems" kind="failed" />
      ) : (
        <StateMark state="works" kind="running" />
      ),
  },
  { title: "VMs", kind: "number", cell: ({ vmCount }) => vmCount },
  {
    title: "Floating addresses",
    kind: "prose",
    shownFrom: "medium",
    cell: ({ floatingAddresses }) => floatingAddresses.join(" "),
  },
];

/** The answer of `blixard explain connection`. */
function Explanation({ flow: { source, target, port, protocol } }: { readonly flow: Flow }) {
  const request = { vm: source === OUTSIDE ? "" : source, host: target, port, protocol };
  const explained = usePolled(({ connections }, call) => connections.explainConnection(request, call), {
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  return (
    <Loaded of={explained}>
      {({ reachable, summary, steps }) => (
        <div class="notice" data-kind={reachable ? "fine" : "failure"}>
          <strong>
            <Sentence text={summary} />
          </strong>
          {steps.map(({ message, hint }, index) => (
            <Paragraph key={index} text={hint === "" ? message : `${message}. ${hint}`} />
          ))}
        </div>
      )}
    </Loaded>
  );
}
