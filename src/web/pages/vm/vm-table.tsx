/** A table of VMs with the reason for each state, and what they use. Several can be chosen, and changed together. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { VmUsage } from "#gen/api/blixard/v1/usage_pb.ts";
import { type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { projectOrDefault } from "#model/project.ts";
import { labelsText } from "#view/labels-text.ts";
import { inProject, vmPath } from "#view/paths.ts";
import { selectionParameters, type SortKey, toSearchRequest, type VmSelection } from "#view/vm-selection.ts";
import { boundPorts, portsText, stateName, whyNotRunning } from "#view/vm-texts.ts";
import { projectOfAddress, setParameters } from "../data/address.ts";
import { useMay } from "../data/caller.ts";
import { type Polled, usePolled, useSettled } from "../data/live-data.ts";
import { type FoundVms, useVmSearch } from "../data/vm-search.ts";
import { Link } from "../parts/link.tsx";
import { NodeLink } from "../parts/node-link.tsx";
import { Loaded, Paragraph, StateMark, Time } from "../parts/parts.tsx";
import { type Column, PAGE_LENGTH, Table } from "../parts/table.tsx";
import { CpuUsed, VmMemoryUsed } from "../usage/usage-bars.tsx";
import { USAGE_INTERVAL_MS } from "../usage/usage-section.tsx";
import { SeveralVms } from "./several-vms.tsx";

interface VmList {
  readonly selection: VmSelection;
  readonly found: Polled<FoundVms>;
}

/** @param nodeId the VMs of all projects on this node. Default: those of the present project */
export function useVmList(selection: VmSelection, nodeId?: string): VmList {
  const found = useVmSearch({ ...selection, node: nodeId ?? selection.node }, (wanted) => ({
    ...toSearchRequest(wanted),
    allProjects: nodeId !== undefined,
    pageSize: PAGE_LENGTH,
  }));
  return { selection, found };
}

interface VmTableProps {
  readonly list: VmList;
  readonly whenEmpty: ComponentChildren;
  readonly hidesNode?: boolean;
}

export function VmTable({ list: { selection, found }, whenEmpty, hidesNode = false }: VmTableProps) {
  const { vms: shown = [], matchCount = 0, request = {} } = found.value ?? {};
  const may = useMay();
  const mayChange = shown.some(({ project }) => may(VmService.method.stopVm, project));
  const [chosenIds, setChosenIds] = useState<ReadonlySet<string>>(new Set());
  const usageOf = useUsage(shown);
  const choose = (some: readonly Vm[], isChosen: boolean): void => {
    const ids = new Set(some.map(({ id }) => id));
    setChosenIds(isChosen ? chosenIds.union(ids) : chosenIds.difference(ids));
  };
  const box = (label: string, some: readonly Vm[]) => {
    const count = some.filter(({ id }) => chosenIds.has(id)).length;
    const isChecked = count === some.length;
    return (
      <label class="tick">
        <input
          type="checkbox"
          checked={isChecked}
          indeterminate={count > 0 && !isChecked}
          onChange={() => choose(some, !isChecked)}
          onKeyDown={goToActions}
        />
        <span class="unseen">{label}</span>
      </label>
    );
  };
  const sorting = (title: string, key: SortKey): Pick<Column<Vm>, "title" | "heading" | "order"> => {
    const isSorted = selection.sort === key;
    const next = { ...selection, sort: key, descending: isSorted && !selection.descending, page: 0 };
    const heading = (
      <button type="button" onClick={() => setParameters(selectionParameters(next))}>
        {title}
      </button>
    );
    return { title, heading, order: isSorted ? (selection.descending ? "descending" : "ascending") : undefined };
  };
  const ticks: Column<Vm> = {
    title: "Select",
    heading: box("Select all on this page", shown),
    cell: (vm) => box(`Select ${vm.name}`, [vm]),
  };
  const columns: readonly Column<Vm>[] = [
    ...(mayChange ? [ticks] : []),
    { ...sorting("Name", "name"), kind: "name", cell: (vm) => <NameCell vm={vm} /> },
    { ...sorting("State", "state"), kind: "prose", cell: (vm) => <Standing vm={vm} /> },
    ...(hidesNode ? [] : [{ ...sorting("Node", "node"), shownFrom: "medium", cell: nodeLink } as const]),
    { title: "CPU", shownFrom: "medium", cell: (vm) => cpuCell(vm, usageOf(vm)) },
    { title: "Memory", shownFrom: "medium", cell: (vm) => memoryCell(vm, usageOf(vm)) },
    { title: "Image", shownFrom: "wide", cell: ({ spec }) => spec?.image },
    { ...sorting("Created", "age"), shownFrom: "wide", cell: ({ createTime }) => <Time at={createTime} /> },
  ];
  const setPage = (page: number): void => setParameters(selectionParameters({ ...selection, page }));
  const paging = { page: selection.page, setPage, count: matchCount };
  return (
    <>
      <SeveralVms
        // A VM that the filter hides is not changed, although it was chosen before.
        ticked={shown.filter(({ id }) => chosenIds.has(id))}
        all={{ request, count: matchCount, shown }}
        onTick={(some) => setChosenIds(new Set(some.map(({ id }) => id)))}
        onChanged={found.reload}
      />
      <Loaded of={found}>
        {() =>
          matchCount === 0 ? (
            whenEmpty
          ) : (
            <Table label="VMs" columns={columns} rows={shown} keyOf={({ id }) => id} paging={paging} />
          )
        }
      </Loaded>
    </>
  );
}

/** Enter saves the way back through all rows. */
function goToActions(event: KeyboardEvent): void {
  if (event.key !== "Enter") return;
  event.preventDefault();
  document.querySelector<HTMLElement>(".several .actions button")?.focus();
}

/** Asks only for the rows on the screen. Without an answer, the cells show what is reserved. */
function useUsage(vms: readonly Vm[]): (vm: Vm) => VmUsage | undefined {
  const ids = useSettled(vms.map(({ id }) => id).join());
  const request = { vmIds: ids.split(","), limit: vms.length, allProjects: true };
  const { value } = usePolled(
    async ({ usage }, call) => (ids === "" ? [] : (await usage.listVmUsage(request, call)).vms),
    {
      revision: ids,
      intervalMs: USAGE_INTERVAL_MS,
    },
  );
  return ({ id }) => value?.find(({ vmId }) => vmId === id);
}

function cpuCell({ spec }: Vm, used: VmUsage | undefined): ComponentChildren {
  if (used?.usage?.cpu !== undefined) return <CpuUsed amount={used.usage.cpu} total={used.vcpus} />;
  return <span class="muted">{spec?.vcpus === 1 ? "1 vCPU" : `${spec?.vcpus} vCPUs`}</span>;
}

function memoryCell({ spec }: Vm, used: VmUsage | undefined): ComponentChildren {
  if (used?.usage !== undefined) return <VmMemoryUsed of={used} isShort />;
  return <span class="muted">{approximateSize(spec?.memoryBytes ?? 0n)}</span>;
}

/** The page of a node has the VMs of all projects. */
export function VmLink({ vm: { project, name } }: { readonly vm: Pick<Vm, "project" | "name"> }) {
  const isForeign = project !== projectOrDefault(projectOfAddress());
  const text = isForeign ? `${project}/${name}` : name;
  return <Link href={isForeign ? inProject(vmPath(name), project) : vmPath(name)}>{text}</Link>;
}

/** The labels say why a search has found it. */
function NameCell({ vm }: { readonly vm: Vm }) {
  const labels = labelsText(vm.spec?.labels ?? {});
  return (
    <>
      <VmLink vm={vm} />
      {labels !== "" && <p class="muted small">{labels}</p>}
    </>
  );
}

function Standing({ vm }: { readonly vm: Vm }) {
  const detail = whyNotRunning(vm) || portsText(boundPorts(vm)) || vm.address;
  return (
    <>
      <StateMark state={stateName(vm.status?.state)} />
      {detail === "" ? null : <Paragraph class="muted small" text={detail} />}
    </>
  );
}

function nodeLink({ status }: Vm): ComponentChildren {
  return <NodeLink id={status?.nodeId ?? ""} />;
}
