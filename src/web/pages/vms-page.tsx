/** All VMs: search, filter, sort. The address contains the choice. */
import {
  allVms,
  countStates,
  explainNoMatch,
  formatSelection,
  parseSelection,
  selectVms,
  type VmSelection,
} from "#view/vm-selection.ts";
import type { PageProps } from "./page-props.ts";
import { CommandLine, Loading } from "./parts.tsx";
import { VmTable } from "./vm-table.tsx";

export function VmsPage({ all, search, setSearch }: PageProps) {
  if (all.vms === undefined) return all.failure === undefined ? <Loading /> : null;
  if (all.vms.size === 0)
    return (
      <>
        <h1>VMs</h1>
        <NoVms />
      </>
    );
  const selection = parseSelection(search);
  const select = (next: VmSelection): void => setSearch(formatSelection(next));
  const change = (part: Partial<VmSelection>): void => select({ ...selection, ...part, page: 0 });
  const vms = [...all.vms.values()];
  const nodes = [...new Set([selection.node, ...vms.map(({ status }) => status?.nodeId ?? "")])]
    .filter((id) => id !== "")
    .toSorted();
  const selected = selectVms(vms, selection);
  return (
    <>
      <h1>VMs</h1>
      <form class="filters" role="search" onSubmit={(event) => event.preventDefault()}>
        <input
          type="search"
          aria-label="Search VMs"
          placeholder="Name, image or label"
          value={selection.text}
          onInput={({ currentTarget }) => change({ text: currentTarget.value })}
        />
        <select
          aria-label="State"
          value={selection.state}
          onChange={({ currentTarget }) => change({ state: currentTarget.value })}
        >
          <option value="">All states ({vms.length})</option>
          {withChosen(countStates(vms), selection.state).map(([state, count]) => (
            <option key={state} value={state}>
              {state} ({count})
            </option>
          ))}
        </select>
        <select
          aria-label="Node"
          value={selection.node}
          onChange={({ currentTarget }) => change({ node: currentTarget.value })}
        >
          <option value="">All nodes</option>
          {nodes.map((id) => (
            <option key={id} value={id}>
              {id}
            </option>
          ))}
        </select>
        <output>{selected.length === vms.length ? "" : `${selected.length} of ${vms.length}`}</output>
      </form>
      {selected.length === 0 ? (
        <div class="empty">
          <p>{explainNoMatch(vms, selection)}</p>
          <button type="button" onClick={() => select(allVms)}>
            Show all VMs
          </button>
        </div>
      ) : (
        <VmTable vms={selected} selection={selection} onSelect={select} />
      )}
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
    <div class="empty">
      <h2>There are no VMs yet</h2>
      <p>Create the first one in a terminal:</p>
      <CommandLine>blixard vm create web --image demo --wait</CommandLine>
    </div>
  );
}
