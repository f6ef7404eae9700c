/** Adds up the blocks of a period. The answer and the memory for it are bounded, whatever a project has done. */
import { type CallLink, type CallParty, type CallSum, noCalls } from "#model/calls/call-counts.ts";
import {
  type CallQuery,
  callQueryLimits,
  type FoundCalls,
  isAmong,
  isRequest,
  keyOfLink,
  rankOfCalls,
} from "#model/calls/call-query.ts";
import { OTHER_OPERATIONS, SeriesSums } from "./call-block.ts";
import type { CallFile } from "./call-file.ts";
import { planSteps } from "./call-steps.ts";

/** Blocks begin with their largest series, so those that come too late for a sum of their own are small. */
const MAXIMUM_SUMS = 20_000;
/** A thousand statements of the greatest length would not fit into an answer of 4 MiB beside the rest. */
const MAXIMUM_TEXT_BYTES = 2 * 1024 * 1024;

/** Says where the series of a stored link count. */
interface Destination {
  readonly total: CallSum;
  /** The position of its rows' link. Undefined: the query does not mean it. */
  readonly rowLink: number | undefined;
  readonly side: "requests" | "others";
}

/** @param file undefined: this node has never counted a call */
export function readCalls(file: CallFile | undefined, query: CallQuery, isOutOfTime: () => boolean): FoundCalls {
  const { pieces, ...plan } = planSteps(query, file?.horizonsOf(query.project) ?? [-Infinity]);
  if (file === undefined) return { ...plan, rows: [], links: [], points: [], hasLosses: false, isPartial: false };
  const links = createLinks(file, query);
  const wanted = query.text === "" ? undefined : file.findOperations(query.project, query.text);
  const rows = new SeriesSums(MAXIMUM_SUMS);
  const points = new Map<number, { readonly timeMs: number } & Record<Destination["side"], CallSum>>();
  const pointAt = (timeMs: number) =>
    points.getOrInsertComputed(timeMs, () => ({ timeMs, requests: noCalls(), others: noCalls() }));
  const blocks = pieces.flatMap((piece) => file.blocksOf(query.project, piece));
  let isPartial = false;

  for (const block of blocks) {
    if ((isPartial = isOutOfTime())) break;
    const point = plan.stepMs === 0 ? undefined : pointAt(block.start_ms - (block.start_ms % plan.stepMs));
    for (const cursor = file.open(block); cursor.next();) {
      const destination = links.destinationOf(cursor.link);
      if (destination === undefined) continue;
      cursor.addTo(destination.total);
      if (destination.rowLink === undefined || wanted?.has(cursor.operation) === false) continue;
      cursor.addTo(rows.sumOf(destination.rowLink, cursor.operation));
      if (point !== undefined) cursor.addTo(point[destination.side]);
    }
  }

  let textBytes = 0;
  const best = rows.best(callQueryLimits.rowsOfNode, (sum) => rankOfCalls(query.order, sum));
  return {
    ...plan,
    rows: best.flatMap(({ link: position, operation: id, sum }) => {
      const link = links.rowLinks[position];
      const operation = id === OTHER_OPERATIONS || textBytes > MAXIMUM_TEXT_BYTES ? "" : (file.textOf(id) ?? "");
      textBytes += Buffer.byteLength(operation);
      return link === undefined ? [] : { ...sum, link, operation };
    }),
    links: links.totals(),
    points: [...points.values()],
    hasLosses: links.hasLosses() || blocks.some(({ has_losses }) => has_losses === 1),
    isPartial,
  };
}

function createLinks(file: CallFile, { subjects, version }: CallQuery) {
  const destinations = new Map<number, Destination | undefined>();
  const totals = new Map<string, CallSum & { readonly link: CallLink }>();
  const [rowLinks, positions]: [CallLink[], Map<string, number>] = [[], new Map()];
  let hasLosses = false;

  function find(id: number): Destination | undefined {
    const stored = file.linkOf(id);
    hasLosses ||= stored === undefined;
    if (stored === undefined) return undefined;
    const own = [stored.caller, stored.callee].filter((party) => isAmong(subjects, party));
    if (version !== 0 && own.length > 0 && own.every((party) => party.version !== version)) return undefined;
    const hasRoom = totals.size < callQueryLimits.rowsOfNode || totals.has(keyOfLink(stored));
    const link = hasRoom ? stored : changeParties({ ...stored, port: 0 }, { name: "", program: "", version: 0 });
    const total = totals.getOrInsertComputed(keyOfLink(link), () => ({ ...noCalls(), link }));
    const isServed = isRequest(link) && (subjects.length === 0 || own.includes(stored.callee));
    const ofRows = changeParties(link, { version: 0 });
    const rowLink =
      subjects.length === 0 || own.length > 0
        ? positions.getOrInsertComputed(keyOfLink(ofRows), () => rowLinks.push(ofRows) - 1)
        : undefined;
    return { total, rowLink, side: isServed ? "requests" : "others" };
  }

  return {
    rowLinks,
    destinationOf: (id: number) => destinations.getOrInsertComputed(id, find),
    totals: () => [...totals.values()],
    hasLosses: () => hasLosses,
  };
}

function changeParties(link: CallLink, change: Partial<CallParty>): CallLink {
  return { ...link, caller: { ...link.caller, ...change }, callee: { ...link.callee, ...change } };
}
