/** Lays out which service calls which, with the rate of each line and the time that each service takes. Pure. */
import type { CallEnd, CallRow, ListCallsResponse } from "#gen/api/blixard/v1/call_pb.ts";
import { callRateText, createEndTexts, failedText, secondsText } from "./call-texts.ts";
import { countText } from "./counts.ts";
import { chooseEdges, type LaidOutMap, layOutMap, type MapEdge, type MapPlace } from "./map-layout.ts";

export interface CallMapEnd extends MapPlace {
  readonly id: string;
  readonly name: string;
  readonly kind: "vm" | "service" | "outside";
  /** Says how the calls to it have gone. */
  readonly text: string;
  readonly isFailing: boolean;
  /** `ListCalls` finds its calls by this name. Empty: it has none. */
  readonly subject: string;
}

export interface CallMap extends LaidOutMap<CallMapEnd> {
  readonly hiddenCount: number;
}

/** Databases refuse a statement now and then, and that is no news. */
const FAILING_SHARE = 0.01;
const WIDEST_LINE = 5;

export function subjectOfEnd({ kind, name, service, stack }: CallEnd): string {
  if (kind === "outside" || name === "") return "";
  // The user of a TOML file has written the object's own name.
  return service === "" || service === name || service.includes(",") ? `${kind}/${name}` : `stack/${stack}/${service}`;
}

/** If not everything fits, the lines with the most time are shown. */
export function planCallMap(response: ListCallsResponse): CallMap {
  const nameOf = createEndTexts(response);
  const links = response.links.filter(({ figures }) => figures?.calls);
  // A published port may tell the services of one VM apart, but its own calls belong to all of them.
  const idOf = (end: CallEnd | undefined): string => `${end?.kind}/${end?.name}`;
  const ends = new Map(
    [...links.map(({ callee }) => callee), ...links.map(({ caller }) => caller)].map((end) => [idOf(end), end]),
  );
  const pairs = Map.groupBy(links, ({ caller, callee }) => JSON.stringify([idOf(caller), idOf(callee)]));
  const mostSeconds = Math.max(Number.MIN_VALUE, ...pairs.values().map((some) => sumOf(some).totalSeconds));
  const all = [...pairs.values()].map((some): MapEdge => {
    const sum = sumOf(some);
    return {
      source: idOf(some[0]?.caller),
      target: idOf(some[0]?.callee),
      kind: isFailing(sum) ? "failing" : "allowed",
      label: callRateText(sum) || countText(sum.calls, "call"),
      width: 1.25 + (WIDEST_LINE - 1.25) * (sum.totalSeconds / mostSeconds),
    };
  });
  const { names, edges } = chooseEdges(all.filter(({ source, target }) => source !== target));
  const { placeOf, ...map } = layOutMap(names, edges, "outside/");
  return {
    ...map,
    ends: [...names].map((id) => {
      const end = ends.get(id);
      const received = links.filter(({ callee }) => idOf(callee) === id);
      const kind = end?.kind === "outside" ? "outside" : end?.kind === "route" ? "service" : "vm";
      const figures = { text: receivedText(received), isFailing: isFailing(sumOf(received)) };
      return { id, name: nameOf(end), kind, subject: end ? subjectOfEnd(end) : "", ...figures, ...placeOf(id) };
    }),
    hiddenCount:
      new Set(all.flatMap(({ source, target }) => (source === target ? [] : [source, target]))).size - names.size,
  };
}

/** Percentiles cannot be added, so it has the highest. */
function receivedText(links: readonly CallRow[]): string {
  const known = links.flatMap(({ figures }) => figures?.p99Seconds ?? []);
  const time = known.length === 0 ? "" : `p99 ${secondsText(Math.max(...known))}`;
  return [time, isFailing(sumOf(links)) ? `${failedText(sumOf(links))} fail` : ""].filter(Boolean).join(", ");
}

function isFailing({ calls, failures }: ReturnType<typeof sumOf>): boolean {
  return failures > 0 && failures >= FAILING_SHARE * calls;
}

function sumOf(links: readonly CallRow[]) {
  const add = (figure: "calls" | "failures" | "totalSeconds" | "callsPerSecond"): number =>
    links.reduce((sum, { figures }) => sum + (figures?.[figure] ?? 0), 0);
  const callsPerSecond = add("callsPerSecond") || undefined;
  return { calls: add("calls"), failures: add("failures"), totalSeconds: add("totalSeconds"), callsPerSecond };
}
