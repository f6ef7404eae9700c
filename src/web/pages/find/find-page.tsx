/** Finds VMs, nodes and objects of every kind, in all projects that the user may see. */
import type { CallOptions } from "@connectrpc/connect";
import { allKinds } from "#kinds/all-kinds.ts";
import { isProjectKind, type Kind, nounOf } from "#kinds/kind.ts";
import { addressesOf, isFound, parseFindText } from "#view/find-objects.ts";
import { labelsText } from "#view/labels-text.ts";
import { nodePath, objectPath, vmPath } from "#view/paths.ts";
import type { SearchText } from "#view/search-text.ts";
import { parameterOf, pathInProject, projectOfAddress, setParameters } from "../data/address.ts";
import { useSeesNodes } from "../data/caller.ts";
import { usePolled, useSettled } from "../data/live-data.ts";
import { listAll, type Listed, type NodeCalls } from "../data/node-calls.ts";
import { Link } from "../parts/link.tsx";
import { Empty, Loaded, PageHeader } from "../parts/parts.tsx";
import { byName, type Column, PAGE_LENGTH, Table } from "../parts/table.tsx";

/** A search reads the lists of all kinds. */
const INTERVAL_MS = 60_000;

interface Match {
  readonly noun: string;
  readonly name: string;
  /** It is empty for a node. */
  readonly project: string;
  readonly path: string;
  readonly detail: string;
}

const columns: readonly Column<Match>[] = [
  {
    title: "Name",
    kind: "name",
    cell: ({ name, path, project }) => <Link href={pathInProject(path, project)}>{name}</Link>,
  },
  { title: "Kind", cell: ({ noun }) => noun },
  { title: "Project", cell: ({ project }) => project },
  { title: "Details", kind: "prose", cell: ({ detail }) => detail },
];

export function FindPage() {
  const typed = parameterOf("q");
  const settled = useSettled(typed.trim());
  return (
    <>
      <PageHeader title="Find" />
      <form class="filters" role="search" onSubmit={(event) => event.preventDefault()}>
        <input
          type="search"
          maxLength={200}
          aria-label="Search everything"
          placeholder="Name, address or key=value"
          value={typed}
          onInput={({ currentTarget }) => setParameters({ q: currentTarget.value })}
        />
      </form>
      {settled !== "" && <Matches typed={settled} />}
    </>
  );
}

function Matches({ typed }: { readonly typed: string }) {
  const seesNodes = useSeesNodes();
  const found = usePolled(
    async (calls, call) => {
      const search = parseFindText(typed);
      const parts = await Promise.all([
        ...allKinds.map((kind) => findObjects(calls, call, kind, search)),
        ...(seesNodes ? [findNodes(calls, call, search)] : []),
        findVms(calls, call, search),
      ]);
      const items = parts.flatMap((part) => byName(part.items, ({ name }) => name));
      const isExact = ({ name }: Match): number => Number(name === search.text);
      return {
        items: items.toSorted((one, other) => isExact(other) - isExact(one)),
        isComplete: parts.every((part) => part.isComplete),
      };
    },
    { key: typed, intervalMs: INTERVAL_MS },
  );
  const shown = columns.filter(({ title }) => title !== "Project" || projectOfAddress() !== "");
  return (
    <Loaded of={found}>
      {({ items, isComplete }) => (
        <>
          {items.length === 0 ? (
            <Empty>
              <p>
                Nothing matches, in any project that you may see. What was deleted may be in the{" "}
                <Link href="/trash">trash</Link>.
              </p>
            </Empty>
          ) : (
            <Table
              label="Matches"
              columns={shown}
              rows={items}
              keyOf={({ project, path }) => `${project} ${path}`}
              stacks
            />
          )}
          {!isComplete && <p class="muted">There are more. Type more of the name, or add a label.</p>}
        </>
      )}
    </Loaded>
  );
}

function findObjects(
  { objects }: NodeCalls,
  call: CallOptions,
  kind: Kind,
  { labels, text }: SearchText,
): Promise<Listed<Match>> {
  const readPage = (page: object) => objects(kind).list({ ...page, labels, allProjects: true }, call);
  return listAll(readPage, call, ({ items }) =>
    items
      .filter((object) => isFound(object, text))
      .map((object) => ({
        noun: nounOf(kind.name),
        name: object.metadata.name,
        project: isProjectKind(kind) ? object.metadata.name : object.metadata.project,
        path: objectPath(kind, object.metadata.name),
        detail: [...addressesOf(object), labelsText(object.metadata.labels)].join(" ").trim(),
      })),
  );
}

async function findVms(calls: NodeCalls, call: CallOptions, { labels, text }: SearchText): Promise<Listed<Match>> {
  const { vms, matchCount } = await calls.vms.searchVms(
    { filter: { labels }, text, allProjects: true, pageSize: PAGE_LENGTH },
    call,
  );
  const items = vms.map(({ name, project, spec }) => {
    const detail = `${spec?.image} ${labelsText(spec?.labels ?? {})}`.trim();
    return { noun: "VM", name, project, path: vmPath(name), detail };
  });
  return { items, isComplete: matchCount === vms.length };
}

async function findNodes(calls: NodeCalls, call: CallOptions, { labels, text }: SearchText): Promise<Listed<Match>> {
  const { nodes } = await calls.nodes.listNodes({}, call);
  const items = nodes
    .filter(
      (node) => node.id.includes(text) && Object.entries(labels).every(([key, value]) => node.labels[key] === value),
    )
    .map((node) => ({
      noun: "node",
      name: node.id,
      project: "",
      path: nodePath(node.id),
      detail: labelsText(node.labels),
    }));
  return { items, isComplete: true };
}
