/** Pagination by name: a page begins after the last name of the previous one. Pure. */
import { invalid } from "#model/names.ts";
import type { ProjectObject } from "#model/project.ts";

export interface PageRequest {
  readonly size: number;
  /** The page begins after this name. Undefined: from the beginning. */
  readonly after: string | undefined;
}

export interface Page<T> {
  readonly items: T[];
  /** Empty on the last page. */
  readonly nextToken: string;
}

export const MAXIMUM_PAGE_SIZE = 1000;
const MAXIMUM_NAME_LENGTH = 256;

/** @throws BlixardError INVALID_ARGUMENT */
export function parsePageRequest(request: { readonly pageSize: number; readonly pageToken: string }): PageRequest {
  if (request.pageSize > MAXIMUM_PAGE_SIZE) {
    throw invalid("pageSize", `${request.pageSize} is too large`, `Use 1 to ${MAXIMUM_PAGE_SIZE}.`);
  }
  return {
    size: request.pageSize === 0 ? MAXIMUM_PAGE_SIZE : request.pageSize,
    after: request.pageToken === "" ? undefined : nameOfToken(request.pageToken),
  };
}

export interface PageRules<T> {
  readonly nameOf: (item: T) => string;
  /** Default: all items belong to the list. */
  readonly matches?: (item: T) => boolean;
  /** Size of the item in the response. */
  readonly bytesOf?: (item: T) => number;
}

/** A page ends before it exceeds this size, but after at least one item. Most clients refuse messages above 4 MiB. */
export const MAXIMUM_PAGE_BYTES = 3 * 2 ** 20;
/** A filter that few items match would otherwise read a large list at once. Then the page has fewer items. */
export const MAXIMUM_ITEMS_READ = 20_000;

/**
 * Reads a page from a large list, without reading the rest.
 * @param items sorted by name, beginning after `page.after`
 */
export function readPage<T>(
  items: Iterable<T>,
  page: PageRequest,
  { nameOf, matches = () => true, bytesOf = () => 0 }: PageRules<T>,
): Page<T> {
  const selected: T[] = [];
  let lastName = "";
  let itemsRead = 0;
  let bytes = 0;
  for (const item of items) {
    const isMatch = matches(item);
    if (isMatch) bytes += bytesOf(item);
    const isFull = selected.length === page.size || (bytes > MAXIMUM_PAGE_BYTES && selected.length > 0);
    if (itemsRead === MAXIMUM_ITEMS_READ || (isMatch && isFull)) {
      return { items: selected, nextToken: tokenOf(lastName) };
    }
    if (isMatch) selected.push(item);
    lastName = nameOf(item);
    itemsRead++;
  }
  return { items: selected, nextToken: "" };
}

/** Selects a page from a small list in any order. */
export function selectPage<T>(items: Iterable<T>, page: PageRequest, rules: PageRules<T>): Page<T> {
  const named = [...items].map((item) => ({ item, name: rules.nameOf(item) }));
  const rest = named
    .filter(({ name }) => page.after === undefined || name > page.after)
    .toSorted((left, right) => (left.name < right.name ? -1 : 1))
    .map(({ item }) => item);
  return readPage(rest, page, rules);
}

/** Returns a name that sorts by project, then by name. A space comes before every character of a name. */
export function pageNameOf({ project, name }: ProjectObject): string {
  return `${project} ${name}`;
}

function tokenOf(name: string): string {
  return Buffer.from(name, "utf8").toString("base64url");
}

function nameOfToken(token: string): string {
  const name = Buffer.from(token, "base64url").toString("utf8");
  if (name !== "" && name.length <= MAXIMUM_NAME_LENGTH && tokenOf(name) === token) return name;
  const hint = "Send the nextPageToken of the previous page unchanged, or none for the first page.";
  throw invalid("pageToken", "this page token does not belong to this list", hint);
}
