/** The links to all pages, and the search. On a narrow screen, they are behind a button. */
import { useEffect, useRef, useState } from "preact/hooks";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { describeGrants } from "#model/access/principal.ts";
import { kindTitle } from "#view/object-texts.ts";
import { findPath, objectPath, tracePath } from "#view/paths.ts";
import { type Address, navigate } from "../data/address.ts";
import { useCaller, useMay, useSeesNodes } from "../data/caller.ts";
import { Link } from "../parts/link.tsx";
import { ProjectSwitcher } from "./project-switcher.tsx";

type Group = "" | "Compute" | "Storage" | "Networking" | "Cluster";
type Entry = readonly [group: Group, path: string, title: string];

/** Other kinds are listed under "Cluster". */
const kindGroups: Readonly<Record<string, Group>> = {
  group: "Compute",
  job: "Compute",
  volume: "Storage",
  "backup-target": "Storage",
  "backup-policy": "Storage",
  secret: "Compute",
  network: "Networking",
  rule: "Networking",
  certificate: "Networking",
  service: "Networking",
  route: "Networking",
};

const links: readonly Entry[] = [
  ["", "/", "Overview"],
  ["", "/problems", "Problems"],
  ["", "/stacks", "Stacks"],
  ["", "/applies", "Applies"],
  ["", "/calls", "Calls"],
  ["", "/traces", "Traces"],
  ["Compute", "/vms", "VMs"],
  ["Compute", "/images", "Images"],
  ["Compute", "/templates", "Templates"],
  ["Storage", "/snapshots", "Snapshots"],
  ["Storage", "/backups", "Backups"],
  ["Cluster", "/nodes", "Nodes"],
  ["Cluster", "/cluster", "Members and peers"],
  ["Cluster", "/doctor", "Doctor"],
  ...allKinds.map((kind): Entry => [kindGroups[kind.name] ?? "Cluster", objectPath(kind), kindTitle(kind)]),
  ["Storage", "/trash", "Trash"],
];
const groups: readonly Group[] = ["", "Compute", "Storage", "Networking", "Cluster"];

const unlinkedTitles = new Map([
  ["/create", "Create a VM"],
  ["/find", "Find"],
  ["/logs", "Logs"],
]);

export function titleOfPath(path: string): string {
  return unlinkedTitles.get(path) ?? links.find((link) => link[1] === path)?.[2] ?? "Not found";
}

export function Navigation({ address }: { readonly address: Address }) {
  const [isOpen, setOpen] = useState(false);
  useEffect(() => setOpen(false), [address]);
  const [noun = ""] = address.parts;
  const current = noun === "create" ? "/vms" : `/${noun}`;
  const may = useMay();
  const hidden = [
    ...(useSeesNodes() ? [] : ["/nodes", "/cluster"]),
    ...(may(NodeService.method.diagnoseNode) ? [] : ["/doctor"]),
    ...(address.project === "" ? [objectPath(projectKind)] : []),
  ];
  const shown = links.filter(([, path]) => !hidden.includes(path));
  const ordered = shown.toSorted(([left], [right]) => groups.indexOf(left) - groups.indexOf(right));
  return (
    <header class="side" data-open={isOpen}>
      <Link class="brand" href="/">
        <img src="/icon.svg" alt="" width="24" height="24" />
        Blixard
      </Link>
      <ProjectSwitcher address={address} />
      <button type="button" class="menu" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        Menu
      </button>
      <Finder />
      <CallerName />
      <nav aria-label="Pages">
        {[...Map.groupBy(ordered, ([group]) => group)].map(([group, own]) => (
          <div key={group}>
            {group === "" ? null : <p>{group}</p>}
            {own.map(([, path, title]) => (
              <Link key={path} href={path} aria-current={current === path ? "page" : undefined}>
                {title}
              </Link>
            ))}
          </div>
        ))}
      </nav>
    </header>
  );
}

function CallerName() {
  const { principal } = useCaller();
  if (principal.kind === "anonymous") return null;
  const [name, roles] =
    principal.kind === "user" ? [principal.name, describeGrants(principal)] : ["the node's owner", "admin"];
  return (
    <p class="caller">
      You are <strong>{name}</strong>: {roles}
    </p>
  );
}

/** Ctrl-K leads here. */
function Finder() {
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      if (event.key !== "k" || !(event.ctrlKey || event.metaKey)) return;
      event.preventDefault();
      input.current?.focus();
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
  const find = (event: SubmitEvent): void => {
    event.preventDefault();
    const text = input.current?.value.trim() ?? "";
    input.current?.form?.reset();
    navigate(/^[0-9a-f]{32}$/.test(text) ? tracePath(text) : findPath(text));
  };
  return (
    <form class="finder" onSubmit={find}>
      <input
        ref={input}
        aria-label="Find by name, address, label or trace ID"
        aria-keyshortcuts="Control+K"
        placeholder="Find…"
      />
      <kbd aria-hidden="true">Ctrl K</kbd>
    </form>
  );
}
