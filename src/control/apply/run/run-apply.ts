/**
 * Carries out one stored apply, from whichever state it has. `phases.ts` lists the phases and their undos.
 *
 *   converge ─► prune ─► check ports ─► SUCCEEDED ─► probation
 *      └─ an object fails ─► GOING_BACK ◄────────────────┘ a crash loop
 *                               └─► the undos, in reverse order ─► WENT_BACK
 */
import { create } from "@bufbuild/protobuf";
import { ApplyFailureSchema, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import { applySubject } from "#view/apply-texts.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { describeServices, serviceOf } from "../../stacks/service-of.ts";
import { ownerOf } from "../plan-owners.ts";
import { authorshipOf } from "./authorship.ts";
import { type ApplyContext, type Goal, intervalMsOf, type PhaseResult } from "./context.ts";
import { planRollback, headerOfRollback } from "./earlier.ts";
import { endApply } from "./end-apply.ts";
import { hintForService, readFailureEvidence } from "./failure-evidence.ts";
import { PHASES } from "./phases.ts";
import { type Failure, STALL_LIMIT_MS } from "./plan-next.ts";
import { findLost } from "./plan-record.ts";
import { planCancellations } from "./plan-report.ts";
import { isWanted, volumesOf } from "#disks/rules/vm-volumes.ts";
import type { Vm } from "#model/vm/vm.ts";

/** @throws BlixardError NOT_LEADER, STORE_* */
export async function runApply(context: ApplyContext): Promise<void> {
  const { journal } = context;
  const isRollingBack = (): boolean => journal.record().apply.state === ApplyState.GOING_BACK;
  if (!isRollingBack()) await runPhases(context);
  if (isRollingBack()) await rollBack(context);
}

async function runPhases(context: ApplyContext): Promise<void> {
  const { journal } = context;
  let goal: Goal = {
    header: journal.record().header,
    items: journal.declared,
    isRollback: false,
    notes: [],
    isPartial: false,
  };
  for (const phase of PHASES) {
    if (!phase.isDue(journal.record().apply)) continue;
    const result = await phase.run(context, goal);
    if (result.failure !== undefined) return fail(context, result.failure, result);
    goal = result.goal;
  }
}

async function fail(context: ApplyContext, failure: Failure, { goal, rollsBack }: PhaseResult): Promise<void> {
  const { journal, clock, logger } = context;
  const { apply, header, earlierCount } = journal.record();
  const { code = "APPLY_FAILED", hint = "", log, project = "" } = failure;
  const [kind = "", name = ""] = log?.source.split("/") ?? [];
  const names = serviceOf(context.view(), { kind, project, name });
  const message = names === undefined ? failure.message : `${failure.message} (${describeServices(names)})`;
  const details = { logSource: log?.source ?? "", logVersion: log?.version ?? 0, time: timeToMessage(clock.now()) };
  const found = create(ApplyFailureSchema, { message, code, hint, project, ...details });
  logger.warn(`apply ${apply.id} of ${applySubject(apply)} has failed: ${message}`, {});
  const evidence = await readFailureEvidence(context, found);
  const stored = { ...found, hint: [names && hintForService(evidence), hint].filter(Boolean).join(" ") };
  if (evidence !== undefined) await journal.save({ ...journal.record(), evidence });
  if (rollsBack && !header.keepFailed && earlierCount > 0) await journal.turnBack({ failure: stored, notes: [] });
  else await endApply(context, { state: ApplyState.FAILED, failure: stored, isOnProbation: false }, goal.notes);
}

async function rollBack(context: ApplyContext): Promise<void> {
  const { journal, view } = context;
  const record = journal.record();
  const { items, notes } = planRollback(view(), journal.earlier(), authorshipOf(record));
  const header = headerOfRollback(record.header.name, record.undoConsent);
  const earlier: Goal = { header, items, isRollback: true, notes, isPartial: false };
  for (const step of planCancellations(view(), record)) await journal.write([step], new Set());
  let result = await undoPhases(context, earlier);
  // What is still in the trash may need a port or a volume that only the deletion of its successor has freed.
  if (findLost(view(), items).length > 0) {
    await awaitDeletions(context);
    result = await undoPhases(context, earlier);
  }
  const { goal, failure } = result;
  if (failure === undefined && !goal.isPartial) return endApply(context, { state: ApplyState.WENT_BACK }, goal.notes);
  // The apply keeps its earlier settings, so that an undo can do the rest.
  const summary = `It has not gone back completely${failure === undefined ? "" : `: ${failure.message}`}.`;
  await endApply(context, { state: ApplyState.FAILED }, [summary, ...goal.notes]);
}

async function undoPhases(context: ApplyContext, earlier: Goal): Promise<PhaseResult> {
  let result: PhaseResult = { goal: earlier };
  for (const { undo } of PHASES.toReversed())
    if (undo !== undefined && result.failure === undefined) result = await undo(context, result.goal);
  return result;
}

/** An earlier leader may have begun them, so the plan does not have them. */
async function awaitDeletions({ journal, view, clock, signal }: ApplyContext): Promise<void> {
  const vms = journal.record().apply.projects.flatMap((project) => [...view().vmsByName(project)]);
  const authorship = authorshipOf(journal.record());
  const leaving = vms.filter((vm) =>
    vm.intent.owner === undefined
      ? isBeingDeleted(vm.intent) && authorship.includes(vm.intent.operations[0])
      : ownerOf(view(), vm) === undefined,
  );
  const intervalMs = intervalMsOf(leaving.length);
  // A new VM with disks of its own is only stopped, and gives its volumes up.
  const stopped = vms.filter(
    ({ intent }) => intent.desiredState === "stopped" && authorship.includes(intent.operations[0]),
  );
  const detaches = (vm: Vm | undefined): boolean =>
    vm !== undefined && volumesOf(vm).some((disk) => !isWanted(vm.intent, disk));
  const isLeft = (): boolean =>
    leaving.some(({ intent }) => view().intents.has(intent.id)) ||
    stopped.some(({ intent }) => detaches(view().vm(intent.id)));
  for (let waitedMs = 0; isLeft() && waitedMs < STALL_LIMIT_MS; waitedMs += intervalMs)
    await clock.delay(intervalMs, signal);
}
