/** Watches a stored apply, and reports its result. The leader does the work, so the command can end at any time. */
import { create } from "@bufbuild/protobuf";
import {
  type Apply,
  type ApplyResponse,
  ApplyResponseSchema,
  ApplyService,
  ApplyState,
  type PlannedChange,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError, type ErrorCode, errorCodes } from "#base/errors.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { hasEnded } from "#kinds/apply-state.ts";
import { callsOf } from "#kinds/object-calls.ts";
import { withCommandsIn } from "#model/project.ts";
import { applyStateName, applySubject, jobRunsText } from "#view/apply-texts.ts";
import type { CommandContext } from "../../context.ts";
import { showLastLines } from "../../log/last-lines.ts";
import { printable } from "../../output/text.ts";
import { startLimit, type TimeLimit, VM_TIMEOUT_MS, waitFor } from "../../wait.ts";
import { changeLines, onePerObject, pendingLines, summaryLine, warningLines } from "./plan-view.ts";

export interface Following {
  readonly wait?: boolean;
  readonly restart?: boolean;
  readonly timeout: number | undefined;
  /** The user has asked for the way back, so that is no failure. */
  readonly isUndo?: boolean;
}

const INTERVAL_MS = 300;
const CONCURRENT_READS = 8;

export async function printChanges({ printer }: CommandContext, changes: readonly PlannedChange[]): Promise<void> {
  if (printer.format === "table") await printer.lines(changes.flatMap((change) => changeLines(change, printer.style)));
}

/**
 * @param provided the command has made and printed these changes itself
 * @throws BlixardError with the reason of a failure; as `waitFor`
 */
export async function followApply(
  context: CommandContext,
  { plan, apply: begun }: Pick<ApplyResponse, "plan" | "apply">,
  options: Following,
  provided: readonly PlannedChange[] = [],
): Promise<void> {
  const { printer } = context;
  const watch = createWatch(context, begun);
  await watch.add(plan?.changes.slice(0, begun?.changeCount ?? 0) ?? []);
  const limit = startLimit(options.timeout);
  if (options.wait === true || options.restart === true) {
    await watch.until(limit, ({ state }) => state === ApplyState.COPYING);
    // Releases and jobs have deadlines, but a copy may wait for room for ever.
    if (options.wait === true)
      await watch.until(
        options.timeout === undefined ? startLimit(VM_TIMEOUT_MS) : limit,
        ({ state }) => state !== ApplyState.COPYING,
      );
    await watch.until(limit, ({ state }) => state === ApplyState.COPYING && options.wait !== true);
  } else await watch.until(limit, needsNoWatching);
  const apply = watch.apply();
  if (apply?.failure !== undefined && !(options.isUndo === true && isUndone(apply))) await throwFailure(context, apply);
  const done = [...provided, ...watch.changes];
  const made = new Set(done.map(({ action, kind, project, name }) => [action, kind, project, name].join()));
  const left = (plan?.changes ?? []).filter(
    ({ action, kind, project, name }) => !made.has([action, kind, project, name].join()),
  );
  const response = create(ApplyResponseSchema, { plan: plan && { ...plan, changes: [...done, ...left] }, apply });
  await printer.message(ApplyResponseSchema, response, () => [
    summaryLine(done, plan?.unchanged ?? 0, "done"),
    ...(plan === undefined || options.restart === true || options.isUndo === true ? [] : pendingLines(plan)),
    ...(apply === undefined ? [] : closingLines(apply)).map(printable),
  ]);
  const warnings = options.isUndo === true ? [] : (plan?.warnings ?? []);
  await printer.warn(...(await readWarnings(context, done)), ...warnings.map(printable));
}

/** An undo of an apply that has ended is an apply of its own, and can fail like any other. */
function isUndone({ state, failure }: Apply): boolean {
  return state === ApplyState.WENT_BACK && failure?.code === "CANCELLED";
}

/** Without --wait, the command stays until the first changes are made, also those that wait for a node. */
function needsNoWatching({ state, progress, remainingCount }: Apply): boolean {
  if (state === ApplyState.PRUNING) return progress !== "" && remainingCount === 0;
  return state === ApplyState.RELEASING || state === ApplyState.COPYING;
}

function closingLines(apply: Apply): readonly string[] {
  const { id, remainingCount, notes, projects } = apply;
  if (hasEnded(apply)) return [...notes, ...(apply.jobRuns.length === 0 ? [] : [jobRunsText(apply)])];
  if (remainingCount === 0) return [];
  const count = remainingCount === 1 ? "1 change follows" : `${remainingCount} changes follow`;
  return [
    withCommandsIn(projects[0] ?? "", `${count} when the others work. \`blixard applies ${id}\` shows the progress.`),
  ];
}

function createWatch(context: CommandContext, begun: Apply | undefined) {
  const { node, printer } = context;
  const changes: PlannedChange[] = [];
  let apply = begun;
  let hasTurned = false;

  async function add(more: readonly PlannedChange[]): Promise<void> {
    const forward = more.slice(0, Math.max(0, (apply?.firstChangeBack ?? Infinity) - changes.length));
    await printChanges(context, forward);
    const turns = !hasTurned && changes.length + more.length >= (apply?.firstChangeBack ?? Infinity);
    if (turns) await printer.note(printable(`Going back, because ${apply?.failure?.message}`));
    hasTurned ||= turns;
    await printChanges(context, more.slice(forward.length));
    changes.push(...more);
  }

  async function until(limit: TimeLimit, isEnough: (apply: Apply) => boolean): Promise<void> {
    const isOver = (now: Apply): boolean => (hasEnded(now) || isEnough(now)) && changes.length >= now.changeCount;
    if (apply === undefined || isOver(apply)) return;
    const { id, projects } = apply;
    await waitFor(context, limit, {
      name: applySubject(apply),
      goal: "applied",
      hint: withCommandsIn(
        projects[0] ?? "",
        `\`blixard applies ${id}\` shows its progress, and \`blixard undo\` takes it back.`,
      ),
      intervalMs: INTERVAL_MS,
      async *read(call) {
        do {
          const page = await node.client(ApplyService).getApply({ id, knownChanges: changes.length }, call);
          // Another server may be behind.
          if (page.apply !== undefined && page.apply.changeCount >= changes.length) apply = page.apply;
          await add(page.changes);
          if (page.changes.length === 0) break;
        } while (changes.length < (apply?.changeCount ?? 0));
        yield apply as Apply;
      },
      judge(now) {
        const reason = now.progress || "the leader has yet to make its changes";
        return isOver(now) ? undefined : { state: applyStateName(now), detail: reason, reason };
      },
    });
  }

  return { changes, add, until, apply: () => apply };
}

async function throwFailure(context: CommandContext, apply: Apply): Promise<never> {
  const { id, state, failure, notes, projects } = apply;
  const { message = "", code = "", hint = "", logSource = "", logVersion, project, time } = failure ?? {};
  // Later lines of a VM are those of the guest with the earlier settings.
  const until = logSource.startsWith("vm/") ? time : undefined;
  if (logSource !== "") await showLastLines(context, { source: logSource, version: logVersion, project, until });
  const outcomes: Partial<Record<ApplyState, string>> = {
    [ApplyState.WENT_BACK]: "has failed and gone back",
    [ApplyState.REPLACED]: "has not finished",
  };
  const hints = [
    hint,
    ...notes,
    jobRunsText(apply),
    state === ApplyState.FAILED && apply.canBeUndone && "Its changes stay. `blixard undo` takes them back.",
  ];
  throw new BlixardError(
    Object.hasOwn(errorCodes, code) && code !== "CANCELLED" ? (code as ErrorCode) : "APPLY_FAILED",
    `apply ${id} of ${applySubject(apply)} ${outcomes[state] ?? "has failed"}: ${message}`,
    {
      hint: withCommandsIn(project || (projects[0] ?? ""), hints.filter(Boolean).join(" ")),
    },
  );
}

/** They are read at the end, because a service, for example, has no VMs yet when it is written. */
async function readWarnings({ node, signal }: CommandContext, changes: readonly PlannedChange[]): Promise<string[]> {
  const changed = onePerObject(changes).filter(({ action }) => action !== "delete");
  const lines = new Map<PlannedChange, readonly string[]>();
  await forEachConcurrently(changed, CONCURRENT_READS, async (change) => {
    const kind = kindNamed(change.kind);
    if (kind?.warnings === undefined) return;
    // The apply has succeeded. Without an answer, the warnings of the plan have to do.
    const object = await callsOf(kind, node.client(kind.service))
      .get({ name: change.name, project: change.project }, {})
      .catch(() => undefined);
    signal.throwIfAborted();
    lines.set(change, warningLines(change, object && kind.warnings(object)));
  });
  return changed.flatMap((change) => lines.get(change) ?? []);
}
