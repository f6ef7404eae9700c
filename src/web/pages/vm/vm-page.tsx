/** One VM: its state and why, and tabs for what it uses, its terminal, its logs and traces, its data and its settings. */
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { projectOrDefault } from "#model/project.ts";
import { vmPath } from "#view/paths.ts";
import type { Property } from "#view/property.ts";
import { changeText, timestampText } from "#view/time.ts";
import { consequenceOf, requestedText, staysInTrash, type VmAction, vmActions } from "#view/vm-actions.ts";
import { hypervisorText, specProperties, stateName, stateReason } from "#view/vm-texts.ts";
import { listTraces } from "#view/vm-traces.ts";
import { commandInProject, parameterOf, projectOfAddress, setParameters } from "../data/address.ts";
import { useCaller, useMay } from "../data/caller.ts";
import { useVm } from "../data/live-data.ts";
import { useVmSearch } from "../data/vm-search.ts";
import { Link } from "../parts/link.tsx";
import { NodeLink } from "../parts/node-link.tsx";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import {
  Empty,
  Loaded,
  NotAllowed,
  PageHeader,
  Properties,
  Section,
  Select,
  Sentence,
  StateMark,
  Time,
} from "../parts/parts.tsx";
import { PAGE_LENGTH } from "../parts/table.tsx";
import { Logs } from "../log/logs.tsx";
import { OpenProblems } from "../problem/subject-problems.tsx";
import { TraceSearch } from "../trace/trace-list.tsx";
import { Trace } from "../trace/waterfall.tsx";
import { changeVm } from "./several-vms.tsx";
import { VmTerminal } from "./terminal.tsx";
import { VmOverview } from "./vm-overview.tsx";
import { VmStorage } from "./vm-storage.tsx";
import { VmLink } from "./vm-table.tsx";
import { kernelProperties } from "#view/kernel-texts.ts";

const tabs = {
  "": "Overview",
  terminal: "Terminal",
  logs: "Logs",
  traces: "Traces",
  storage: "Storage",
  settings: "Settings",
};
type Tab = keyof typeof tabs;

export function isVmTab(text: string): text is Tab {
  return Object.hasOwn(tabs, text);
}

export function VmPage({ name, tab }: { readonly name: string; readonly tab: Tab }) {
  const { value, failure } = useVm(name);
  if (value === null || failure?.code === "VM_NOT_FOUND") return <Gone name={name} />;
  return (
    <>
      {value === undefined && failure !== undefined && <PageHeader title={name} />}
      <Loaded of={{ value, failure }}>{(vm) => <VmDetails key={vm.id} vm={vm} tab={tab} />}</Loaded>
    </>
  );
}

function VmDetails({ vm, tab }: { readonly vm: Vm; readonly tab: Tab }) {
  const { status } = vm;
  // A change of the VM has a new entry in its timeline.
  const revision = `${vm.generation}/${status?.state}/${status?.nodeId}/${timestampText(status?.stateTime)}`;
  const hasTerminal = useMay()(GuestService.method.exec, vm.project);
  const offered = Object.entries(tabs).filter(([path]) => hasTerminal || path !== "terminal");
  return (
    <>
      <VmHeader vm={vm} />
      <OpenProblems subject={`vm/${vm.name}`} warnings={status?.warnings ?? []} />
      <nav class="tabs" aria-label={`Pages of ${vm.name}`}>
        {offered.map(([path, title]) => (
          <Link
            key={path}
            href={`${vmPath(vm.name)}${path && `/${path}`}`}
            aria-current={path === tab ? "page" : undefined}
          >
            {title}
          </Link>
        ))}
      </nav>
      {tab === "" ? <VmOverview vm={vm} revision={revision} /> : null}
      {/* A shell goes on while another tab is shown. */}
      <div hidden={tab !== "terminal"}>
        {hasTerminal ? <VmTerminal vm={vm} /> : <NotAllowed what="open a terminal" />}
      </div>
      {tab === "logs" ? <Logs source={`vm/${vm.name}`} /> : null}
      {tab === "traces" ? <VmTraces vm={vm} revision={revision} /> : null}
      {tab === "storage" ? <VmStorage vm={vm} /> : null}
      {tab === "settings" ? <Settings vm={vm} /> : null}
    </>
  );
}

function VmHeader({ vm }: { readonly vm: Vm }) {
  const changes = useChanges();
  const { name, status } = vm;
  const nodeId = status?.nodeId ?? "";
  const why = status?.message || stateReason(vm);
  const changeOf = (action: VmAction): Change => ({
    method: VmService.method[`${action.name}Vm`],
    project: vm.project,
    title: `${action.title} ${name}?`,
    consequence: consequenceOf(action, [vm]),
    command: () => commandInProject("vm", action.name, name),
    answer: action.title,
    isDangerous: action.name === "delete",
    async run(calls, { operationId }) {
      await changeVm(calls, action, vm, operationId);
      const isKept = action.name === "delete" && staysInTrash(vm);
      return { text: requestedText(action, vm), link: isKept ? ["Show the trash", "/trash"] : undefined };
    },
  });
  // The key is the position, so that the focus stays on the first button when "Stop" becomes "Start".
  const buttons = vmActions(vm, useCaller()).map((action, index) => (
    <ChangeButton key={index} changes={changes} change={changeOf(action)} />
  ));
  return (
    <PageHeader title={name} aside={buttons}>
      <p class="standing">
        <StateMark state={stateName(status?.state)} />
        {nodeId === "" ? null : (
          <span>
            on <NodeLink id={nodeId} />
          </span>
        )}
        <span class="muted">
          <Time at={status?.stateTime} isDuration />
        </span>
        {vm.spec?.protect === true && <span class="tag">protected from deletion</span>}
      </p>
      {why === "" ? null : (
        <p class="answer">
          <span class="muted">Why:</span> <Sentence text={why} />
        </p>
      )}
      {changes.dialog}
    </PageHeader>
  );
}

function VmTraces({ vm, revision }: { readonly vm: Vm; readonly revision: string }) {
  const traces = listTraces(vm);
  const choices = traces.map(({ traceId, title }) => [traceId, title] as const);
  const chosen = parameterOf("operation");
  const choose = (operation: string): void => setParameters({ operation, step: "" });
  const { traceId } = traces.find((trace) => trace.traceId === chosen) ?? traces[0] ?? {};
  return (
    <>
      {traceId === undefined ? null : (
        <Section
          title="Operation"
          aside={<Select label="Operation" choices={choices} chosen={traceId} onChoose={choose} />}
        >
          <Trace traceId={traceId} revision={revision} />
        </Section>
      )}
      <Section title={`All traces of ${vm.name} and its programs`}>
        <TraceSearch vm={vm.id} />
      </Section>
    </>
  );
}

function Settings({ vm }: { readonly vm: Vm }) {
  const properties: readonly Property[] = [
    ...specProperties(vm),
    ["Runs under", hypervisorText(vm)],
    ...kernelProperties(vm),
    ["Generation", String(vm.generation)],
    ["Changed", changeText(vm.metadata?.updated)],
    ["ID", vm.id],
  ];
  return (
    <Section
      title="Settings"
      aside={
        <p>
          <code>blixard vm update</code> changes them.
        </p>
      }
    >
      <Properties of={properties} />
    </Section>
  );
}

function Gone({ name }: { readonly name: string }) {
  const project = projectOfAddress();
  // An address that was typed may lack its project.
  const found = useVmSearch(name, (text) => ({ text, allProjects: true, pageSize: PAGE_LENGTH })).value?.vms ?? [];
  const others = found.filter((vm) => vm.name === name && vm.project !== projectOrDefault(project));
  return (
    <Empty>
      <h1>
        There is no VM {name}
        {project && ` in project ${project}`}
      </h1>
      <p>
        It was deleted, or never existed. If it had persistent disks, it may be in the <Link href="/trash">trash</Link>.
      </p>
      {others.map((vm) => (
        <p key={vm.id}>
          Another project has <VmLink vm={vm} />.
        </p>
      ))}
      <Link href="/vms">Show all VMs</Link>
    </Empty>
  );
}
