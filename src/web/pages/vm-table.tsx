/** A table of VMs with the reason for each state. Long lists have pages, so that thousands of VMs stay fast. */
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { nodePath, vmPath } from "#view/problems.ts";
import { projectOrDefault } from "#model/project.ts";
import { keepProject, projectOfAddress } from "./project-switcher.tsx";
import type { SortKey, VmSelection } from "#view/vm-selection.ts";
import { boundPorts, portsText, stateName, whyNotRunning } from "#view/vm-texts.ts";
import { Sentence, StateMark, Time } from "./parts.tsx";

const PAGE_LENGTH = 100;

interface VmTableProps {
  /** Selected and sorted. */
  readonly vms: readonly Vm[];
  readonly selection: VmSelection;
  readonly onSelect: (selection: VmSelection) => void;
  readonly hidesNode?: boolean;
}

export function VmTable({ vms, selection, onSelect, hidesNode = false }: VmTableProps) {
  const pageCount = Math.max(1, Math.ceil(vms.length / PAGE_LENGTH));
  const page = Math.min(selection.page, pageCount - 1);
  const heading = (key: SortKey, title: string, className = "") => {
    const isSorted = selection.sort === key;
    const order = isSorted ? (selection.descending ? "descending" : "ascending") : undefined;
    return (
      <th scope="col" class={className} aria-sort={order}>
        <button
          type="button"
          onClick={() => onSelect({ ...selection, sort: key, descending: isSorted && !selection.descending, page: 0 })}
        >
          {title}
        </button>
      </th>
    );
  };
  return (
    <>
      <table class="vms">
        <thead>
          <tr>
            {heading("name", "Name")}
            {heading("state", "State")}
            {hidesNode ? null : heading("node", "Node", "medium")}
            <th scope="col" class="medium">
              Size
            </th>
            <th scope="col" class="wide">
              Image
            </th>
            <th scope="col" class="wide">
              Ports
            </th>
            {heading("age", "Created", "medium")}
          </tr>
        </thead>
        <tbody>
          {vms.slice(page * PAGE_LENGTH, (page + 1) * PAGE_LENGTH).map((vm) => (
            <VmRow key={vm.id} vm={vm} hidesNode={hidesNode} />
          ))}
        </tbody>
      </table>
      {pageCount === 1 ? null : (
        <nav class="pager" aria-label="Pages of the list">
          <button type="button" disabled={page === 0} onClick={() => onSelect({ ...selection, page: page - 1 })}>
            Previous
          </button>
          <span>
            {page * PAGE_LENGTH + 1}–{Math.min(vms.length, (page + 1) * PAGE_LENGTH)} of{" "}
            {vms.length.toLocaleString("en")}
          </span>
          <button
            type="button"
            disabled={page === pageCount - 1}
            onClick={() => onSelect({ ...selection, page: page + 1 })}
          >
            Next
          </button>
        </nav>
      )}
    </>
  );
}

function VmRow({ vm, hidesNode }: { readonly vm: Vm; readonly hidesNode: boolean }) {
  const { project, name, spec, status, createTime } = vm;
  // The page of a node has the VMs of all projects.
  const isForeign = project !== projectOrDefault(projectOfAddress());
  const why = whyNotRunning(vm);
  const nodeId = status?.nodeId ?? "";
  return (
    <tr>
      <th scope="row">
        {isForeign ? (
          <a href={keepProject(vmPath(name), project)}>{`${project}/${name}`}</a>
        ) : (
          <a href={vmPath(name)}>{name}</a>
        )}
      </th>
      <td class="why">
        <StateMark state={stateName(status?.state)} />
        {why === "" ? null : (
          <span class="reason">
            <Sentence text={why} />
          </span>
        )}
      </td>
      {hidesNode ? null : <td class="medium">{nodeId === "" ? "" : <a href={nodePath(nodeId)}>{nodeId}</a>}</td>}
      <td class="medium number">
        {spec?.vcpus ?? 0} × {approximateSize(Number(spec?.memoryBytes ?? 0n))}
      </td>
      <td class="wide">{spec?.image}</td>
      <td class="wide">{portsText(boundPorts(vm))}</td>
      <td class="medium">
        <Time at={createTime} />
      </td>
    </tr>
  );
}
