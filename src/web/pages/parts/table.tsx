/** Every table. Long ones have pages. Narrow ones leave out columns, or stack them. */
import type { ComponentChildren } from "preact";
import { compareNaturally } from "#base/natural-order.ts";
import { formatPage, parsePage } from "#view/paths.ts";
import { parameterOf, setParameters } from "../data/address.ts";
import type { Loading } from "../data/live-data.ts";
import type { Listed } from "../data/node-calls.ts";
import { Empty, Loaded } from "./parts.tsx";

export const PAGE_LENGTH = 100;

export interface Column<T> {
  readonly title: string;
  readonly cell: (row: T) => ComponentChildren;
  /** Only "prose" has several lines, so that nothing else breaks inside a word. "controls" has no visible title. */
  readonly kind?: "name" | "prose" | "number" | "controls";
  /** Default: at every width. */
  readonly shownFrom?: "medium" | "wide" | undefined;
  /** The heading is shown in place of the title. */
  readonly heading?: ComponentChildren;
  readonly order?: "ascending" | "descending" | undefined;
}

interface TableProps<T> {
  readonly label: string;
  readonly columns: readonly Column<T>[];
  readonly rows: readonly T[];
  readonly keyOf: (row: T) => string;
  /** The rows are one page of a longer list. Default: they are all, and the table divides them into pages. */
  readonly paging?: Paging;
  /** On a phone, each cell gets a line with its title, so that only the "wide" ones are left out. */
  readonly stacks?: boolean;
}

interface Paging {
  /** Pages count from 0. A page beyond the end shows the last one. */
  readonly page: number;
  readonly setPage: (page: number) => void;
  /** Rows on all pages. */
  readonly count: number;
}

export function pageInAddress(parameter: string): Omit<Paging, "count"> {
  return {
    page: parsePage(parameterOf(parameter)),
    setPage: (page) => setParameters({ [parameter]: formatPage(page) }),
  };
}

export function Table<T>({ label, columns, rows, keyOf, paging, stacks = false }: TableProps<T>) {
  // A page of the console can have several tables.
  const own = pageInAddress(`page-of-${label.toLowerCase().replaceAll(" ", "-")}`);
  const { page: wantedPage, setPage, count } = paging ?? { ...own, count: rows.length };
  const lastPage = Math.max(0, Math.ceil(count / PAGE_LENGTH) - 1);
  const page = Math.min(wantedPage, lastPage);
  const shown = paging === undefined ? rows.slice(page * PAGE_LENGTH, (page + 1) * PAGE_LENGTH) : rows;
  const classOf = ({ kind, shownFrom }: Column<T>): string => [kind, shownFrom].join(" ").trim();
  const numbers = [page * PAGE_LENGTH + 1, Math.min(count, (page + 1) * PAGE_LENGTH), count];
  const [first, last, total] = numbers.map((number) => number.toLocaleString("en"));
  return (
    <div class="table" data-stacks={stacks}>
      {/* If it does not fit, it scrolls, which needs the focus. */}
      <div class="scrolls" role="group" aria-label={label} tabIndex={0}>
        <table>
          <thead>
            <tr>
              {columns.map((column) => (
                <th key={column.title} scope="col" class={classOf(column)} aria-sort={column.order}>
                  {column.heading ?? <span class={column.kind === "controls" ? "unseen" : ""}>{column.title}</span>}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((row) => (
              <tr key={keyOf(row)}>
                {columns.map((column) =>
                  column.kind === "name" ? (
                    <th key={column.title} scope="row" class={classOf(column)}>
                      <div>{column.cell(row)}</div>
                    </th>
                  ) : (
                    <td key={column.title} class={classOf(column)} data-title={column.title}>
                      {column.cell(row)}
                    </td>
                  ),
                )}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {lastPage === 0 ? null : (
        <nav class="pager" aria-label={`Pages of ${label}`}>
          <button type="button" disabled={page === 0} onClick={() => setPage(page - 1)}>
            Previous
          </button>
          <span>
            {first}–{last} of {total}
          </span>
          <button type="button" disabled={page === lastPage} onClick={() => setPage(page + 1)}>
            Next
          </button>
        </nav>
      )}
    </div>
  );
}

interface ListTableProps<T> extends Omit<TableProps<T>, "rows"> {
  readonly list: Loading<Listed<T>>;
  /** This command shows the whole list, if `listAll` has not read it to its end. */
  readonly command: string;
  /** The children are shown in place of an empty list. */
  readonly children: ComponentChildren;
}

export function ListTable<T>({ list, command, children, ...table }: ListTableProps<T>) {
  return (
    <Loaded of={list}>
      {({ items, isComplete }) => (
        <>
          {items.length === 0 ? <Empty>{children}</Empty> : <Table {...table} rows={items} />}
          {isComplete ? null : <Incomplete count={items.length} command={command} />}
        </>
      )}
    </Loaded>
  );
}

/** The node sorts lists by their characters, which puts web-10 before web-2. */
export function byName<T>(rows: readonly T[], nameOf: (row: T) => string): readonly T[] {
  return rows.toSorted((one, other) => compareNaturally(nameOf(one), nameOf(other)));
}

/** Says that `listAll` has not read a list to its end. */
export function Incomplete({ count, command }: { readonly count: number; readonly command: string }) {
  return (
    <p class="muted">
      These are the first {count.toLocaleString("en")}. <code>{command}</code> shows all.
    </p>
  );
}
