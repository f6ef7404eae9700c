/** Selects and sorts the VMs of a list. The page's address holds the selection, so links show the same list. Pure. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { type SearchVmsRequest, type SearchVmsRequestSchema, VmOrder, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { formatPage, parsePage } from "./paths.ts";
import { parseSearchText } from "./search-text.ts";
import { stateName } from "./vm-texts.ts";

/** This value stands in place of a state, and selects the VMs that the overview lists as problems. */
export const WITH_PROBLEMS = "problems";

const orders = { name: VmOrder.UNSPECIFIED, state: VmOrder.STATE, node: VmOrder.NODE, age: VmOrder.AGE } as const;
const sortKeys = ["name", "state", "node", "age"] as const;
export type SortKey = (typeof sortKeys)[number];

export interface VmSelection {
  /** Labels, and a part of the name, the image or the ID. `parseSearchText` reads it. */
  readonly text: string;
  /** A state such as `running`, or `WITH_PROBLEMS`. An empty one selects all VMs. */
  readonly state: string;
  /** The ID of a node. An empty one selects all nodes. */
  readonly node: string;
  readonly sort: SortKey;
  readonly descending: boolean;
  /** Pages count from 0. */
  readonly page: number;
}

export const allVms: VmSelection = { text: "", state: "", node: "", sort: "name", descending: false, page: 0 };

export type VmSearch = Exclude<MessageInitShape<typeof SearchVmsRequestSchema>, SearchVmsRequest>;

/** A missing or unknown value gets its default. */
export function parseSelection(search: string): VmSelection {
  const given = new URLSearchParams(search);
  const sort = given.get("sort") ?? "";
  const state = given.get("state") ?? "";
  return {
    text: given.get("q") ?? "",
    state: state === WITH_PROBLEMS || stateOf(state) !== undefined ? state : "",
    node: given.get("node") ?? "",
    sort: sortKeys.find((key) => key === sort.replace(/^-/, "")) ?? "name",
    descending: sort.startsWith("-"),
    page: parsePage(given.get("page") ?? ""),
  };
}

/** The parameters of the address. Those with their default are empty. */
export function selectionParameters({
  text,
  state,
  node,
  sort,
  descending,
  page,
}: VmSelection): Record<string, string> {
  const order = `${descending ? "-" : ""}${sort}`;
  return { q: text, state, node, sort: order === "name" ? "" : order, page: formatPage(page) };
}

/** `?state=failed`. Empty for all VMs. */
export function formatSelection(selection: VmSelection): string {
  const given = Object.entries(selectionParameters(selection)).filter(([, value]) => value !== "");
  return given.length === 0 ? "" : `?${new URLSearchParams(given).toString()}`;
}

/** @throws BlixardError INVALID_ARGUMENT */
export function toSearchRequest({ state, node, sort, descending, page, ...selection }: VmSelection): VmSearch {
  const { labels, text } = parseSearchText(selection.text);
  const wanted = stateOf(state);
  const filter = { labels, states: wanted === undefined ? [] : [wanted], ...(node !== "" && { nodeId: node }) };
  return { filter, text, hasTrouble: state === WITH_PROBLEMS, order: orders[sort], descending, page };
}

function stateOf(name: string): VmState | undefined {
  return Object.values(VmState).find((state) => state !== VmState.UNSPECIFIED && stateName(state) === name);
}
