/** All VMs: search, filter, sort. The address contains the choice. */
import { type SummarizeVmsResponse, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { findPath } from "#view/paths.ts";
import { allVms, parseSelection, selectionParameters, type VmSelection, WITH_PROBLEMS } from "#view/vm-selection.ts";
import { stateName } from "#view/vm-texts.ts";
import { commandInProject, projectOfAddress, setParameters } from "../data/address.ts";
import { useMay } from "../data/caller.ts";
import { useSettled } from "../data/live-data.ts";
import { useVmSearch, useVmSummary } from "../data/vm-search.ts";
import { Link } from "../parts/link.tsx";
import { OtherProjects } from "../parts/other-projects.tsx";
import { CommandLine, Empty, PageHeader, Select } from "../parts/parts.tsx";
import { useVmList, VmTable } from "./vm-table.tsx";

export function VmsPage({ search }: { readonly search: string }) {
  const selection = parseSelection(search);
  const list = useVmList({ ...selection, text: useSettled(selection.text) });
  const summary = useVmSummary().value;
  const isFiltered = [selection.text, selection.state, selection.node].some((condition) => condition !== "");
  const matchCount = list.found.value?.matchCount;
  const noMatch = (
    <Empty>
      <p>No VM matches.</p>
      {selection.text !== "" && <Link href={findPath(selection.text)}>Search all kinds and projects</Link>}
      <button type="button" onClick={() => setParameters(selectionParameters(allVms))}>
        Show all VMs
      </button>
    </Empty>
  );
  const hasNone = !isFiltered && matchCount === 0 && !summary?.states.length;
  return (
    <>
      <PageHeader title="VMs" aside={<CreateLink />} />
      {hasNone ? null : <Filters selection={selection} summary={summary} matchCount={matchCount} />}
      <VmTable list={list} whenEmpty={hasNone ? <NoVms /> : noMatch} />
    </>
  );
}

export function CreateLink() {
  if (!useMay()(VmService.method.createVm)) return null;
  return (
    <Link class="button primary" href="/create">
      Create a VM
    </Link>
  );
}

interface FiltersProps {
  readonly selection: VmSelection;
  readonly summary: SummarizeVmsResponse | undefined;
  readonly matchCount: number | undefined;
}

function Filters({ selection, summary, matchCount }: FiltersProps) {
  const { text, state, node } = selection;
  const { states = [], troubles = [], nodeIds = [] } = summary ?? {};
  const change = (part: Partial<VmSelection>): void =>
    setParameters(selectionParameters({ ...selection, ...part, page: 0 }));
  const sumOf = (groups: readonly { readonly count: number }[]): number =>
    groups.reduce((sum, { count }) => sum + count, 0);
  const total = sumOf(states);
  const counts = new Map([
    ["", total],
    [WITH_PROBLEMS, sumOf(troubles)],
    ...states.map((each) => [stateName(each.state), each.count] as const),
  ]);
  // The last VM may have left the chosen state.
  counts.set(state, counts.get(state) ?? 0);
  const titles: Readonly<Record<string, string>> = { "": "All states", [WITH_PROBLEMS]: "with problems" };
  const stateChoices = [...counts].map(
    ([name, count]) => [name, `${titles[name] ?? name} (${count.toLocaleString("en")})`] as const,
  );
  const nodeChoices = [...new Set(["", ...nodeIds, node])].map((id) => [id, id || "All nodes"] as const);
  const isPart = matchCount !== undefined && matchCount < total;
  return (
    <form class="filters" role="search" onSubmit={(event) => event.preventDefault()}>
      <input
        type="search"
        maxLength={200}
        aria-label="Search VMs"
        placeholder="Name, image or key=value"
        value={text}
        onInput={({ currentTarget }) => change({ text: currentTarget.value })}
      />
      <Select label="State" choices={stateChoices} chosen={state} onChoose={(state) => change({ state })} />
      <Select label="Node" choices={nodeChoices} chosen={node} onChoose={(node) => change({ node })} />
      <output>{isPart ? `${matchCount.toLocaleString("en")} of ${total.toLocaleString("en")}` : ""}</output>
    </form>
  );
}

export function NoVms() {
  const project = projectOfAddress();
  const elsewhere = useVmSearch(project, () => ({ allProjects: true, pageSize: 1 })).value?.vms ?? [];
  const mayCreate = useMay()(VmService.method.createVm);
  return (
    <Empty>
      <h2>There are no VMs{project && ` in project ${project}`} yet</h2>
      <OtherProjects path="/vms" projects={elsewhere.map((vm) => vm.project)} />
      {mayCreate && (
        <>
          <p>
            <Link href="/create?image=demo">Create the first one</Link> here, or in a terminal:
          </p>
          <CommandLine>{commandInProject("vm", "create", "web", "--image", "demo", "--wait")}</CommandLine>
        </>
      )}
    </Empty>
  );
}
