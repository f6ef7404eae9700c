/** All VMs: search, filter, sort. The address contains the choice. */
import { useMemo } from "preact/hooks";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import {
  allVms,
  countStates,
  explainNoMatch,
  formatSelection,
  parseSelection,
  selectVms,
  type VmSelection,
} from "#view/vm-selection.ts";
import { commandInProject, setSearch } from "../data/address.ts";
import type { LiveVms } from "../data/live-data.ts";
import { CommandLine, Empty, Loaded, PageHeader } from "../parts/parts.tsx";
import { VmTable } from "./vm-table.tsx";

export function VmsPage({ all, search }: { readonly all: LiveVms; readonly search: string }) {
  return (
    <>
      <PageHeader title="VMs" aside={<CreateLink />} />
      <Loaded of={all}>{(vms) => <VmList vms={vms} selection={parseSelection(search)} />}</Loaded>
    </>
  );
}

export function CreateLink() {
  return (
    <a class="button primary" href="/create">
      Create a VM
    </a>
  );
}

function VmList({ vms, selection }: { readonly vms: readonly Vm[]; readonly selection: VmSelection }) {
  const { text, state, node, sort, descending } = selection;
  const change = (part: Partial<VmSelection>): void => setSearch(formatSelection({ ...selection, ...part, page: 0 }));
  const counts = useMemo(() => countStates(vms), [vms]);
  const nodes = useMemo(() => [...new Set(vms.map(({ status }) => status?.nodeId ?? ""))].toSorted(), [vms]);
  // Sorting takes longer than filtering, so typing does not sort again.
  const sorted = useMemo(() => selectVms(vms, { ...allVms, sort, descending }), [vms, sort, descending]);
  const selected = useMemo(
    () => selectVms(sorted, { text, state, node, sort, descending, page: 0 }),
    [sorted, text, state, node, sort, descending],
  );
  const [selectedCount, total] = [selected.length, vms.length].map((count) => count.toLocaleString("en"));
  const whenEmpty =
    vms.length === 0 ? (
      <NoVms />
    ) : (
      <Empty>
        <p>{selected.length === 0 ? explainNoMatch(vms, selection) : ""}</p>
        <button type="button" onClick={() => setSearch("")}>
          Show all VMs
        </button>
      </Empty>
    );
  return (
    <>
      <form class="filters" role="search" hidden={vms.length === 0} onSubmit={(event) => event.preventDefault()}>
        <input
          type="search"
          aria-label="Search VMs"
          placeholder="Name, image or label"
          value={text}
          onInput={({ currentTarget }) => change({ text: currentTarget.value })}
        />
        <select
          aria-label="State"
          value={state}
          onChange={({ currentTarget }) => change({ state: currentTarget.value })}
        >
          <option value="">All states ({total})</option>
          {withChosen(counts, state).map(([name, count]) => (
            <option key={name} value={name}>
              {name} ({count.toLocaleString("en")})
            </option>
          ))}
        </select>
        <select aria-label="Node" value={node} onChange={({ currentTarget }) => change({ node: currentTarget.value })}>
          {[...new Set(["", ...nodes, node])].map((id) => (
            <option key={id} value={id}>
              {id || "All nodes"}
            </option>
          ))}
        </select>
        <output>{selected.length === vms.length ? "" : `${selectedCount} of ${total}`}</output>
      </form>
      <VmTable vms={selected} selection={selection} whenEmpty={whenEmpty} />
    </>
  );
}

type Counts = ReturnType<typeof countStates>;

/** The last VM may have left the chosen state. */
function withChosen(counts: Counts, chosen: string): Counts {
  return chosen === "" || counts.some(([state]) => state === chosen) ? counts : [...counts, [chosen, 0]];
}

export function NoVms() {
  return (
    <Empty>
      <h2>There are no VMs yet</h2>
      <p>
        <a href="/create?image=demo">Create the first one</a> here, or in a terminal:
      </p>
      <CommandLine>{commandInProject("vm", "create", "web", "--image", "demo", "--wait")}</CommandLine>
    </Empty>
  );
}
