/** Changes the chosen VMs together. A VM for which that fails does not stop the others. */
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { countText, someNames } from "#view/counts.ts";
import { actionsOfSeveral, type VmAction } from "#view/vm-actions.ts";
import { commandInProject } from "../data/address.ts";
import { type NodeCalls, toFailure } from "../data/node-calls.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import { Sentence } from "../parts/parts.tsx";

/** Browsers have six connections, and the page needs some to follow the VMs. */
const CONCURRENT_CALLS = 3;
const NAMED_VMS = 8;
const SHOWN_FAILURES = 10;

interface Progress {
  readonly action: VmAction;
  readonly total: number;
  readonly acceptedCount: number;
  readonly failedCount: number;
  /** The first ones. */
  readonly failures: readonly string[];
  readonly isOver: boolean;
}

export function changeVm(
  calls: NodeCalls,
  action: VmAction,
  { id, project }: Vm,
  operationId: string,
): Promise<unknown> {
  return calls.vms[`${action.name}Vm`]({ vm: id, project, operationId });
}

interface SeveralVmsProps {
  readonly chosen: readonly Vm[];
  /** Those that match the filter, on all pages. */
  readonly all: readonly Vm[];
  readonly onChoose: (vms: readonly Vm[]) => void;
}

export function SeveralVms({ chosen, all, onChoose }: SeveralVmsProps) {
  const changes = useChanges();
  const [progress, setProgress] = useState<Progress>();
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);
  const possible = useMemo(() => actionsOfSeveral(chosen), [chosen]);

  async function changeAll(calls: NodeCalls, action: VmAction, vms: readonly Vm[]): Promise<void> {
    const { signal } = (running.current = new AbortController());
    let now: Progress = { action, total: vms.length, acceptedCount: 0, failedCount: 0, failures: [], isOver: false };
    const report = (part: Partial<Progress>): void => setProgress((now = { ...now, ...part }));
    report({});
    await forEachConcurrently(vms, CONCURRENT_CALLS, async (vm) => {
      if (signal.aborted) return;
      try {
        await changeVm(calls, action, vm, crypto.randomUUID());
        report({ acceptedCount: now.acceptedCount + 1 });
      } catch (error) {
        const failures = [...now.failures, `${vm.name}: ${toFailure(error).message}`].slice(0, SHOWN_FAILURES);
        report({ failedCount: now.failedCount + 1, failures });
      }
    });
    report({ isOver: true });
  }

  function changeOf(action: VmAction, vms: readonly Vm[]): Change {
    const names = (): readonly string[] => vms.map(({ name }) => name);
    const others = chosen.length - vms.length;
    const unchanged = others === 0 ? "" : ` This does not apply to ${countText(others, "other selected VM")}.`;
    return {
      title: `${action.title} ${countText(vms.length, "VM")}?`,
      consequence:
        action.consequence && `${someNames(names(), NAMED_VMS)}. For each one: ${action.consequence}${unchanged}`,
      command: () => commandInProject("vm", action.name, ...(vms.length > NAMED_VMS ? ["NAME..."] : names())),
      answer: action.title,
      isDangerous: action.name === "delete",
      run: async (calls) => void changeAll(calls, action, vms),
    };
  }

  return (
    <>
      {progress === undefined ? null : (
        <Outcome progress={progress} onStop={() => running.current?.abort()} onClose={() => setProgress(undefined)} />
      )}
      {chosen.length === 0 || progress?.isOver === false ? null : (
        <div class="several" role="group" aria-label="Selected VMs">
          <strong role="status">{chosen.length.toLocaleString("en")} selected</strong>
          <button type="button" class="quiet" onClick={() => onChoose([])}>
            Clear
          </button>
          <button
            type="button"
            class="quiet"
            aria-disabled={chosen.length === all.length}
            onClick={() => onChoose(all)}
          >
            Select all {all.length.toLocaleString("en")}
          </button>
          <div class="actions">
            {possible.map(([action, vms]) => (
              <ChangeButton key={action.name} changes={changes} change={changeOf(action, vms)}>
                {action.title} {vms.length.toLocaleString("en")}
              </ChangeButton>
            ))}
          </div>
        </div>
      )}
      {changes.dialog}
    </>
  );
}

interface OutcomeProps {
  readonly progress: Progress;
  readonly onStop: () => void;
  readonly onClose: () => void;
}

function Outcome({ progress, onStop, onClose }: OutcomeProps) {
  const { action, total, acceptedCount, failedCount, failures, isOver } = progress;
  // The button that began this has disappeared, and may have been far below.
  const button = useRef<HTMLButtonElement>(null);
  useEffect(() => button.current?.focus(), []);
  return (
    <div
      class="notice"
      data-kind={failedCount > 0 ? "failure" : isOver ? "fine" : ""}
      role="status"
      aria-busy={!isOver}
    >
      <p>
        <strong>{action.title}:</strong> the cluster has accepted {acceptedCount.toLocaleString("en")} of{" "}
        {countText(total, "request")}
        {failedCount === 0 ? "" : `, and ${failedCount.toLocaleString("en")} failed`}.
        {isOver ? "" : " Keep this page open for the others."}
      </p>
      {failures.map((text) => (
        <p key={text}>
          <Sentence text={text} />
        </p>
      ))}
      <button ref={button} type="button" class="quiet" onClick={isOver ? onClose : onStop}>
        {isOver ? "Close" : "Send no more"}
      </button>
    </div>
  );
}
