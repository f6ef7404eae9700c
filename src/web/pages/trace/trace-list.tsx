/** Lists the traces of a project, a group, a route or a VM, by time, duration, result, path and attributes. */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type SearchTracesResponse, TraceOrder, type TraceSummary } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { routeKind } from "#kinds/declared/network/route.ts";
import { splitPair } from "#model/names.ts";
import { tracePath, vmPath } from "#view/paths.ts";
import { durationText, shortName } from "#view/trace-texts.ts";
import { localTimeText } from "#view/typed-time.ts";
import { optionalTimeToMessage } from "#wire/common-codec.ts";
import { parameterOf, parametersOf, setParameters } from "../data/address.ts";
import { usePolled, useSettled } from "../data/live-data.ts";
import { Link } from "../parts/link.tsx";
import { Empty, Loaded, PageHeader, Select, StateMark } from "../parts/parts.tsx";
import { periodInAddress, PeriodPicker, timesOf } from "../parts/period-picker.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Began } from "./trace-page.tsx";

const LIMIT = 100;
const INTERVAL_MS = 10_000;
const SUBJECTS_INTERVAL_MS = 60_000;
/** A search for this finds an attribute, such as `order.id=A-4711`. */
const PAIR = /^[\w.-]+=/;
const NANOS_PER_SECOND = 1_000_000_000n;

const sources = [
  ["", "All sources"],
  ["cluster", "Commands and the cluster"],
  ["programs", "Programs in guests"],
] as const;
const times = [
  ["", "Any time"],
  ["15m", "Last 15 minutes"],
  ["1h", "Last hour"],
  ["24h", "Last day"],
] as const;
const durations = [
  ["", "Any duration"],
  ["100", "At least 100 ms"],
  ["1000", "At least 1 s"],
  ["10000", "At least 10 s"],
] as const;
const orders = [
  ["", "Newest first"],
  ["slowest", "Slowest first"],
] as const;
/** Each has a parameter of the address, a label and its choices. */
const selects = [
  ["from", "Source", sources],
  ["longer", "Duration", durations],
  ["order", "Order", orders],
] as const;
const switches = [
  ["failed", "Only failed"],
  ["checks", "Health checks"],
] as const;

function readChoice() {
  const [from = "", longer = "", order = ""] = selects.map(([name, , choices]) =>
    choices.some(([value]) => value === parameterOf(name)) ? parameterOf(name) : "",
  );
  const [failed, checks] = [parameterOf("failed") !== "", parameterOf("checks") !== ""];
  const before = /^\d{1,19}$/.exec(parameterOf("before"))?.[0] ?? "";
  const attributes = parametersOf("attribute");
  return { from, ...periodInAddress(), longer, order, failed, checks, before, attributes, of: parameterOf("of") };
}

type Choice = ReturnType<typeof readChoice>;

function toRequest({ from, longer, order, failed, checks, before, attributes, of, ...period }: Choice, text: string) {
  const [kind, name = ""] = of.split("/");
  const { startMs, endMs } = timesOf(period);
  const pairs = [...attributes, ...(PAIR.test(text) ? [text] : [])].map(splitPair);
  const endNano = BigInt(before);
  return {
    text: PAIR.test(text) ? "" : text,
    attributes: Object.fromEntries(pairs.filter((pair) => pair !== undefined)),
    vm: kind === "vm" ? name : "",
    group: kind === "group" ? name : "",
    route: kind === "route" ? name : "",
    onlyFailed: failed,
    withChecks: checks,
    withoutGuests: from === "cluster",
    withoutNodes: from === "programs",
    minimumDuration: durationFromMs(Number(longer)),
    order: order === "" ? TraceOrder.NEWEST : TraceOrder.SLOWEST,
    startTime: optionalTimeToMessage(startMs),
    endTime:
      before === ""
        ? optionalTimeToMessage(endMs)
        : { seconds: endNano / NANOS_PER_SECOND, nanos: Number(endNano % NANOS_PER_SECOND) },
    limit: LIMIT,
  };
}

/** Another filter begins at the newest traces again. */
function change(name: string, value: string): void {
  setParameters({ [name]: value, before: "" });
}

export function TracesPage() {
  return (
    <>
      <PageHeader title="Traces">
        <p class="muted">
          Commands, the cluster's own work, and the programs in guests. Failed and slow traces stay longest.
        </p>
      </PageHeader>
      <TraceSearch />
    </>
  );
}

/** @param vm its ID. Default: all of the project */
export function TraceSearch({ vm = "" }: { readonly vm?: string }) {
  const typed = parameterOf("q");
  const text = useSettled(typed.trim());
  const choice = readChoice();
  const found = usePolled(
    ({ telemetry }, call) => telemetry.searchTraces({ ...toRequest(choice, text), ...(vm && { vm }) }, call),
    {
      key: JSON.stringify([choice, text, vm]),
      intervalMs: INTERVAL_MS,
    },
  );
  return (
    <>
      <form class="filters" role="search" onSubmit={(event) => event.preventDefault()}>
        <input
          type="search"
          aria-label="Search traces"
          maxLength={200}
          placeholder="Path, step, ID or attribute=value"
          value={typed}
          onInput={({ currentTarget }) => change("q", currentTarget.value)}
        />
        {vm === "" && <SubjectSelect chosen={choice.of} />}
        <PeriodPicker label="Time" choices={times} resets={{ before: "" }} />
        {selects.map(([name, label, choices]) => (
          <Select
            key={name}
            label={label}
            choices={choices}
            chosen={choice[name]}
            onChoose={(value) => change(name, value)}
          />
        ))}
        {switches.map(([name, label]) => (
          <label key={name}>
            <input type="checkbox" checked={choice[name]} onChange={() => change(name, choice[name] ? "" : "yes")} />{" "}
            {label}
          </label>
        ))}
      </form>
      {choice.attributes.length > 0 && (
        <div class="notice wanted-attributes">
          <p>Only traces with such a step are listed. Only slow, failed and sampled requests keep a trace.</p>
          {choice.attributes.map((pair) => (
            <code key={pair}>{pair}</code>
          ))}
          <button type="button" class="quiet" onClick={() => change("attribute", "")}>
            Show the others too
          </button>
        </div>
      )}
      <Loaded of={found}>{(value) => <FoundTraces found={value} choice={choice} hidesVm={vm !== ""} />}</Loaded>
    </>
  );
}

function SubjectSelect({ chosen }: { readonly chosen: string }) {
  const { value: subjects = [] } = usePolled(
    async ({ objects }, call) => {
      const lists = [routeKind, groupKind].map(async (kind) => {
        const { items } = await objects(kind).list({}, call);
        return items.map(({ metadata }) => `${kind.name}/${metadata.name}`);
      });
      return (await Promise.all(lists)).flat();
    },
    { intervalMs: SUBJECTS_INTERVAL_MS },
  );
  const choices = [...new Set(["", ...subjects, chosen])].map(
    (each) => [each, each.replace("/", " ") || "Whole project"] as const,
  );
  return <Select label="Route or group" choices={choices} chosen={chosen} onChoose={(value) => change("of", value)} />;
}

interface FoundProps {
  readonly found: SearchTracesResponse;
  readonly choice: Choice;
  readonly hidesVm: boolean;
}

function FoundTraces({ found: { traces, silentNodes, partial }, choice, hidesVm }: FoundProps) {
  const shown = columnsOf(choice.until !== "").filter((column) => !hidesVm || column !== vmColumn);
  const last = traces.at(LIMIT - 1);
  return (
    <>
      {silentNodes.length > 0 && (
        <p class="muted">Traces may be missing, because these nodes do not respond: {silentNodes.join(", ")}.</p>
      )}
      {partial && <p class="muted">Traces may be missing, because the search took too long. Choose a shorter time.</p>}
      {traces.length === 0 ? (
        <Empty>No trace matches.</Empty>
      ) : (
        <Table label="Traces" columns={shown} rows={traces} keyOf={({ traceId }) => traceId} />
      )}
      {last && choice.order !== "" && <p class="muted">These are the slowest {LIMIT}.</p>}
      <div class="actions">
        {choice.before !== "" && (
          <button type="button" onClick={() => setParameters({ before: "" })}>
            Show the newest
          </button>
        )}
        {last && choice.order === "" && (
          <button type="button" onClick={() => setParameters({ before: String(last.startTimeUnixNano) })}>
            Show older ones
          </button>
        )}
      </div>
    </>
  );
}

const vmColumn: Column<TraceSummary> = {
  title: "VM",
  shownFrom: "medium",
  cell: ({ vmName }) => vmName !== "" && <Link href={vmPath(vmName)}>{vmName}</Link>,
};

/** In a period of the past, all traces would have the same age. */
function beganOf(trace: TraceSummary, isOfPeriod: boolean) {
  return isOfPeriod ? (
    <span class="word">{localTimeText(Number(trace.startTimeUnixNano) / 1e6)}</span>
  ) : (
    <Began at={trace} />
  );
}

const columnsOf = (isOfPeriod: boolean): readonly Column<TraceSummary>[] => [
  {
    title: "Trace",
    kind: "name",
    cell: (trace) => (
      <>
        <Link href={tracePath(trace.traceId)}>{shortName(trace.name) || trace.traceId}</Link>
        <p class="small muted began-below">{beganOf(trace, isOfPeriod)}</p>
      </>
    ),
  },
  {
    title: "Result",
    cell: ({ failed }) => <StateMark state={failed ? "failed" : "ok"} kind={failed ? "failed" : "running"} />,
  },
  vmColumn,
  { title: "Route", shownFrom: "wide", cell: ({ route }) => route },
  { title: "Service", shownFrom: "wide", cell: ({ service, stackService }) => stackService ?? service },
  { title: "Steps", kind: "number", shownFrom: "wide", cell: ({ spans }) => spans },
  { title: "Duration", kind: "number", cell: durationText },
  { title: "Began", shownFrom: "medium", cell: (trace) => beganOf(trace, isOfPeriod) },
];
