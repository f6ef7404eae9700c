/** Changes the chosen VMs together. A VM for which that fails does not stop the others. */
import { useEffect, useRef, useState } from "preact/hooks";
import { type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { countText, someNames } from "#view/counts.ts";
import { actionsOfSeveral, consequenceOf, type VmAction } from "#view/vm-actions.ts";
import type { VmSearch } from "#view/vm-selection.ts";
import { commandInProject } from "../data/address.ts";
import { useCaller } from "../data/caller.ts";
import { type NodeCalls, toFailure } from "../data/node-calls.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import { Paragraph } from "../parts/parts.tsx";

/** Browsers have six connections, and the page needs some to follow the VMs. */
const CONCURRENT_CALLS = 3;
/** The largest page of a search. */
const MAXIMUM_CHOSEN = 1_000;
const NAMED_VMS = 8;
const SHOWN_FAILURES = 10;

interface Progress {
  readonly action: VmAction;
  readonly total: number;
  readonly acceptedCount: number;
  readonly failedCount: number;
  /** Only the first failures are listed. */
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
  /** The VMs that are ticked on this page. */
  readonly ticked: readonly Vm[];
  /** The VMs that match the filter: how to find them, their number on all pages, and those on this one. */
  readonly all: { readonly request: VmSearch; readonly count: number; readonly shown: readonly Vm[] };
  readonly onTick: (vms: readonly Vm[]) => void;
  readonly onChanged: () => void;
}

export function SeveralVms({ ticked, all, onTick, onChanged }: SeveralVmsProps) {
  // A choice across all pages lasts until the filter or a tick changes.
  const [ofAllPages, setOfAllPages] = useState<{ readonly search: string; readonly vms: readonly Vm[] }>();
  const search = JSON.stringify(all.request);
  const isBeyondPage = ofAllPages?.search === search && ticked.length === all.shown.length;
  if (ofAllPages !== undefined && !isBeyondPage) setOfAllPages(undefined);
  const chosen = isBeyondPage ? ofAllPages.vms : ticked;
  const changes = useChanges();
  const [progress, setProgress] = useState<Progress>();
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);
  const possible = actionsOfSeveral(chosen, useCaller());
  const selectableCount = Math.min(all.count, MAXIMUM_CHOSEN);
  const selectingAll: Change = {
    method: VmService.method.searchVms,
    title: "Select all VMs",
    consequence: undefined,
    command: () => commandInProject("vm", "list"),
    answer: `Select ${all.count > MAXIMUM_CHOSEN ? "the first" : "all"} ${selectableCount.toLocaleString("en")}`,
    async run(calls) {
      const isOnePage = all.count === all.shown.length;
      const found = isOnePage
        ? undefined
        : await calls.vms.searchVms({ ...all.request, page: 0, pageSize: MAXIMUM_CHOSEN });
      onTick(all.shown);
      setOfAllPages(found && { search, vms: found.vms });
      return undefined;
    },
  };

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
    // Their states are no longer those that were read.
    setOfAllPages(undefined);
    onChanged();
  }

  function changeOf(action: VmAction, vms: readonly Vm[]): Change {
    const names = (): readonly string[] => vms.map(({ name }) => name);
    const others = chosen.length - vms.length;
    const unchanged = others === 0 ? "" : ` This does not apply to ${countText(others, "other selected VM")}.`;
    const consequence = consequenceOf(action, vms);
    return {
      method: VmService.method[`${action.name}Vm`],
      project: vms[0]?.project,
      title: `${action.title} ${countText(vms.length, "VM")}?`,
      consequence: consequence && `${someNames(names(), NAMED_VMS)}. For each one: ${consequence}${unchanged}`,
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
          <button type="button" class="quiet" onClick={() => onTick([])}>
            Clear
          </button>
          <button
            type="button"
            class="quiet"
            aria-disabled={chosen.length === selectableCount}
            onClick={() => changes.begin(selectingAll)}
          >
            {selectingAll.answer}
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
        <Paragraph key={text} text={text} />
      ))}
      <button ref={button} type="button" class="quiet" onClick={isOver ? onClose : onStop}>
        {isOver ? "Close" : "Send no more"}
      </button>
    </div>
  );
}
