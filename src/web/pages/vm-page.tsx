/** One VM: its state and why, what happened, the steps of each operation, and its log. */
import { useState } from "preact/hooks";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import type { BlixardError } from "#base/errors.ts";
import { groupRefusals } from "#model/vm/refusal-groups.ts";
import { nodePath } from "#view/problems.ts";
import { changeText, timestampText } from "#view/time.ts";
import { type VmAction, vmActions } from "#view/vm-actions.ts";
import { listTraces } from "#view/vm-traces.ts";
import {
  exitText,
  joined,
  checksText,
  diskCopyText,
  migrationText,
  moveText,
  olderDisksText,
  portsOf,
  portsText,
  readinessText,
  roomHint,
  specProperties,
  stateName,
  waitsForRoom,
} from "#view/vm-texts.ts";
import type { PageProps } from "./page-props.ts";
import { Confirmation, type Question } from "./confirmation.tsx";
import { usePolled, useVms } from "./live-data.ts";
import { type NodeCalls, toFailure } from "./node-calls.ts";
import { CommandLine, Failure, Loading, Outdated, PropertyRows, Section, Sentence, StateMark, Time } from "./parts.tsx";
import { Timeline } from "./timeline.tsx";
import { Waterfall } from "./trace-view.tsx";
import { VmLog } from "./vm-log.tsx";

const EXPLAIN_INTERVAL_MS = 15_000;

export function VmPage({ calls, all, name }: PageProps & { readonly name: string }) {
  const { vms, failure } = useVms(calls, name, true);
  // What the list has shown, until there is something newer.
  const [vm] = vms?.values() ?? all.vms?.values().filter((known) => known.name === name) ?? [];
  if (failure?.code === "VM_NOT_FOUND" || (vms !== undefined && vm === undefined)) return <Gone name={name} />;
  if (vm === undefined) return failure === undefined ? <Loading /> : <Failure error={failure} />;
  return (
    <>
      {failure === undefined ? null : <Outdated error={failure} />}
      <VmDetails calls={calls} vm={vm} />
    </>
  );
}

function VmDetails({ calls, vm }: { readonly calls: NodeCalls; readonly vm: Vm }) {
  const { name, status } = vm;
  // A change of the VM has a new entry in its timeline.
  const revision = `${vm.generation}/${status?.state}/${status?.nodeId}/${timestampText(status?.stateTime)}`;
  const explained = usePolled((signal) => calls.explain.explainVm({ vm: vm.id }, { signal }), {
    key: vm.id,
    revision,
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  const traces = listTraces(vm);
  const [chosenTrace, setChosenTrace] = useState<string>();
  const traceId = chosenTrace ?? traces[0]?.traceId ?? "";
  const showTrace = (id: string): void => {
    setChosenTrace(id);
    document.querySelector("#trace")?.scrollIntoView({ block: "nearest" });
  };
  return (
    <>
      <VmHeader calls={calls} vm={vm} />
      <Refusals vm={vm} />
      <div class="columns">
        <div>
          <Timeline explained={explained} onTrace={showTrace} />
          <Properties vm={vm} />
        </div>
        <div>
          {status?.nodeId ? <VmLog calls={calls} vm={vm.id} startedAt={timestampText(status.startTime)} /> : null}
          <Section
            title="Trace"
            id="trace"
            aside={
              <select
                aria-label="Operation"
                value={traceId}
                onChange={({ currentTarget }) => setChosenTrace(currentTarget.value)}
              >
                {traces.some((trace) => trace.traceId === traceId) ? null : <option value={traceId}>{traceId}</option>}
                {traces.map((trace) => (
                  <option key={trace.traceId} value={trace.traceId}>
                    {trace.title}
                  </option>
                ))}
              </select>
            }
          >
            {traceId === "" ? (
              <p>{name} has no trace.</p>
            ) : (
              <Trace calls={calls} traceId={traceId} revision={revision} />
            )}
          </Section>
        </div>
      </div>
    </>
  );
}

function VmHeader({ calls, vm }: { readonly calls: NodeCalls; readonly vm: Vm }) {
  const [question, setQuestion] = useState<Question>();
  const [failure, setFailure] = useState<BlixardError>();
  const [running, setRunning] = useState("");
  const { name, status } = vm;
  const nodeId = status?.nodeId ?? "";
  const isRunning = status?.state === VmState.RUNNING;
  const reason = isRunning ? readinessText(status.readiness) : status?.message || status?.reason || "";
  // Otherwise, each node's reason follows in a list.
  const why = status?.refusals.length ? "" : reason;

  const act = async (action: VmAction): Promise<void> => {
    setFailure(undefined);
    setRunning(action.name);
    try {
      await calls.vms[`${action.name}Vm`]({ vm: vm.id, operationId: crypto.randomUUID() });
    } catch (error) {
      setFailure(toFailure(error));
    }
    setRunning("");
  };
  const ask = (action: VmAction): void => {
    const { consequence, title } = action;
    if (consequence === undefined) return void act(action);
    setQuestion({
      title: `${title} ${name}?`,
      consequence,
      command: `blixard vm ${action.name} ${name}`,
      answer: title,
      isDangerous: action.name === "delete",
      onConfirm: () => void act(action),
    });
  };
  return (
    <header class="subject">
      <div>
        <h1>{name}</h1>
        <p class="standing">
          <StateMark state={stateName(status?.state)} />
          {nodeId === "" ? null : (
            <span>
              on <a href={nodePath(nodeId)}>{nodeId}</a>
            </span>
          )}
          <span class="since">
            <Time at={status?.stateTime} isDuration />
          </span>
        </p>
        {why === "" ? null : (
          <p class="answer">
            <span>Why</span> <Sentence text={why} />
          </p>
        )}
      </div>
      <div class="actions">
        {vmActions(vm).map((action) => (
          <button
            key={action.name}
            type="button"
            class={action.name === "delete" ? "danger" : ""}
            disabled={running !== ""}
            onClick={() => ask(action)}
          >
            {action.title}
          </button>
        ))}
      </div>
      {failure === undefined ? null : <Failure error={failure} onClose={() => setFailure(undefined)} />}
      {question === undefined ? null : <Confirmation question={question} onClose={() => setQuestion(undefined)} />}
    </header>
  );
}

/** Why each node was not suitable. */
function Refusals({ vm }: { readonly vm: Vm }) {
  const refusals = groupRefusals(vm.status?.refusals ?? []);
  if (refusals.length === 0) return null;
  return (
    <Section title="No node is suitable">
      <ul class="refusals">
        {refusals.map(({ nodeIds, reason, text }) => (
          <li key={text}>
            <span>
              {nodeIds.map((nodeId, index) => [
                index === 0 ? "" : ", ",
                <a key={nodeId} href={nodePath(nodeId)}>
                  {nodeId}
                </a>,
              ])}
            </span>
            <span>{text || reason}</span>
          </li>
        ))}
      </ul>
      {waitsForRoom(vm) ? (
        <p class="reason next">
          <Sentence text={roomHint(vm)} />
        </p>
      ) : null}
    </Section>
  );
}

function Trace({
  calls,
  traceId,
  revision,
}: {
  readonly calls: NodeCalls;
  readonly traceId: string;
  readonly revision: string;
}) {
  const request = { subject: { case: "traceId", value: traceId } } as const;
  const { value, failure } = usePolled((signal) => calls.telemetry.getTrace(request, { signal }), {
    key: traceId,
    revision,
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  if (value !== undefined) return <Waterfall trace={value} />;
  return failure === undefined ? <Loading /> : <Failure error={failure} />;
}

function Properties({ vm }: { readonly vm: Vm }) {
  const { status } = vm;
  const exit = status?.lastExit;
  const properties: readonly (readonly [string, string])[] = [
    ["Address", vm.address],
    ["Checks", checksText(vm)],
    ["Ports", portsText(portsOf(vm))],
    ["Moved", moveText(vm)],
    ["Not moved", migrationText(vm)],
    ["Disk copy", diskCopyText(vm)],
    ["Older disks", vm.olderDisks.map(olderDisksText).join("; ")],
    ["Snapshots", status?.snapshots.join(" ") ?? ""],
    ["Last exit", exit === undefined ? "" : joined(exit.cause, exitText(exit), timestampText(exit.time))],
    ["Warnings", status?.warnings.join(" ") ?? ""],
    ["Exit details", exit?.detail ?? ""],
    ["Restarts", status?.restarts ? String(status.restarts) : ""],
    ...specProperties(vm),
    ["Runs under", joined(status?.driver ?? "", status?.accelerator === "none" ? "" : (status?.accelerator ?? ""))],
    ["Generation", String(vm.generation)],
    ["Changed", changeText(vm.metadata?.updated)],
    ["ID", vm.id],
  ];
  return (
    <Section title="Settings" id="settings">
      <dl>
        <PropertyRows of={properties} />
      </dl>
    </Section>
  );
}

function Gone({ name }: { readonly name: string }) {
  return (
    <div class="empty">
      <h1>There is no VM {name}</h1>
      <p>It was deleted, or never existed. To create it:</p>
      <CommandLine>{`blixard vm create ${name} --image demo --wait`}</CommandLine>
      <p>
        <a href="/vms">Show all VMs</a>
      </p>
    </div>
  );
}
