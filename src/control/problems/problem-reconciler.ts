/**
 * Keeps the list of problems. It is stored, so a new leader goes on with it, and every server can answer.
 *
 *   the store's view ──► find-*.ts ──► findings ──► plan-problems.ts ──► problems/* ──► list-problems.ts ──► readers
 *   checks of the nodes ──┘                evidence ──┘
 *
 * Each survey looks at everything, because most findings depend on several records and on the time. So a large cluster
 * is surveyed less often. Questions to nodes run beside the loop: a node that hangs must not delay its own problem.
 */
import { type Clock, isWithinLast, type Moment, momentOf } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { TRASH } from "#kinds/kind.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Outage } from "#store/cache/watch-cache.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { APPLIES } from "#store/records/apply-record.ts";
import { type ProblemChange, recordProblems } from "#store/repositories/problem-repository.ts";
import { timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { nothingDone, outcomeOfBatch, planEach, type ReconcilePass, type Reconciler } from "../loop/reconciler.ts";
import { findApplyProblems, withFailedApplies } from "./find-apply-problems.ts";
import { findClusterProblems } from "./find-cluster-problems.ts";
import { findDowntime, isRecovering } from "./find-downtime.ts";
import { withFailedDrives } from "./find-failed-drives.ts";
import { withLostNodes } from "./find-lost-nodes.ts";
import { findObjectProblems } from "./find-object-problems.ts";
import { distinctSubjects, findOlderKernelOf } from "./find-older-kernels.ts";
import { findReportedProblems, isUnknown, type NodeChecks } from "./find-reported-problems.ts";
import { findVmProblems } from "./find-vm-problems.ts";
import { type Finding, problemIdOf, type Survey } from "./finding.ts";
import { isOfPresentProject } from "./list-problems.ts";
import { createNodeQuestions, type ProblemPorts } from "./node-questions.ts";
import { indexFindings, openProblemsOf, planProblems } from "./plan-problems.ts";
import { QUORUM_GRACE_MS, quorumProblem } from "./quorum-problem.ts";
import { withServiceNames } from "./to-problem.ts";

export interface ProblemReconcilerOptions {
  readonly nodeId: string;
  readonly store: KeyValueStore;
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** Returns undefined while the server starts. */
  readonly ports: () => ProblemPorts | undefined;
  readonly lastOutage: () => Outage | undefined;
}

/** A survey begins this long after the last one, or after so many times its duration. */
const PAUSE = {
  afterChange: { minimumMs: 2_000, factor: 10 },
  idle: { minimumMs: 10_000, factor: 100 },
} as const;
/** A server that becomes the leader later than this may only have been cut off. */
const ELECTION_MS = 60_000;

export function createProblemReconciler(options: ProblemReconcilerOptions): Reconciler {
  const { store, clock } = options;
  let questions = createNodeQuestions(options);
  /** These findings are not open yet. */
  let waiting = new Map<string, Moment>();
  let last = { endMs: -Infinity, durationMs: 0 };
  let isBusy = true;

  const dueMs = ({ minimumMs, factor }: (typeof PAUSE)[keyof typeof PAUSE]): number =>
    last.endMs + Math.max(minimumMs, factor * last.durationMs);

  function dueSinceMs(id: string, { graceMs }: Finding): number | undefined {
    const seen = waiting.get(id);
    const isDue = seen !== undefined && clock.monotonicMs() - seen.monotonicMs >= graceMs && !questions.isAwaited(id);
    return isDue ? seen.timeMs : undefined;
  }

  async function survey(pass: ReconcilePass): Promise<readonly ProblemChange[]> {
    const checks = questions.checks();
    const open = openProblemsOf(pass.view());
    const findings = indexFindings(await findAll(pass, clock, open, checks), open);
    const fresh = findings.keys().filter((id) => !open.has(id));
    waiting = new Map(fresh.map((id) => [id, waiting.get(id) ?? momentOf(clock)]));
    const hasEvidence = (id: string): boolean => open.get(id)?.value.evidence !== undefined;
    questions.collectEvidence(findings, hasEvidence, pass.term.signal);
    const view = pass.view();
    return planProblems({
      view,
      nowMs: clock.now(),
      findings,
      dueSinceMs,
      evidenceOf: questions.evidenceOf,
      isUnknown: (problem) => isUnknown(view, checks, problem),
    });
  }

  return {
    name: "problems",
    kinds: [...allKinds.map(({ name }) => name), APPLIES],
    async reconcile(pass) {
      questions.checkNodes(pass.term.signal);
      const isTimer = pass.vmIds === undefined;
      isBusy ||= !isTimer;
      const startMs = clock.monotonicMs();
      if (startMs < dueMs(isBusy ? PAUSE.afterChange : PAUSE.idle)) return nothingDone;
      const changes = await survey(pass);
      last = { endMs: clock.monotonicMs(), durationMs: clock.monotonicMs() - startMs };
      isBusy = waiting.size > 0 || changes.length > 0;
      const [view, nowMs] = [pass.view(), clock.now()];
      const silences = [...view.silences.values()].filter(
        ({ value }) => timeFromMessage(value.endTime) <= nowMs || !isOfPresentProject(view, value),
      );
      const all = [...changes, ...planPastOutage(options, view, nowMs)];
      return outcomeOfBatch("recorded", await recordProblems(store, pass.term, all, silences));
    },
    lookAgainAfterMs: () => Math.max(1, dueMs(isBusy ? PAUSE.afterChange : PAUSE.idle) - clock.monotonicMs()),
    termEnded() {
      questions = createNodeQuestions(options);
      waiting = new Map();
      isBusy = true;
    },
  };
}

async function findAll(
  pass: ReconcilePass,
  clock: Clock,
  open: ReadonlyMap<string, unknown>,
  checks: NodeChecks | undefined,
): Promise<readonly Finding[]> {
  const projects = Array.from(pass.view().objects(projectKind), ({ metadata }) => metadata.name);
  const isOpen: Survey["isOpen"] = (problem) => open.size > 0 && open.has(problemIdOf(problem));
  const known = { projects, isOpen, view: pass.view(), nowMs: clock.now() };
  const lasting = { ...known, isRecovering: isRecovering(known) };
  const now = (): Survey => ({ ...lasting, view: pass.view(), nowMs: clock.now() });
  const moved: Vm[] = [];
  const rescued: Vm[] = [];
  const olderKernels: Finding[] = [];
  const ofVms = await planEach(pass, pass.view().vms().toArray(), (vm) => {
    if (vm.placement?.move?.reason === "node_lost") moved.push(vm);
    if (vm.placement?.move?.reason === "drive_failed") rescued.push(vm);
    olderKernels.push(...findOlderKernelOf(now(), vm));
    return findVmProblems(now(), vm);
  });
  const objects = allKinds.flatMap((kind) =>
    Array.from(pass.view().objects(kind), ({ metadata }) => ({ kind, metadata })),
  );
  const ofObjects = await planEach(pass, objects, ({ kind, metadata }) => {
    // It may have been deleted during an earlier turn, and with it what its status needs.
    const object = metadata.project === TRASH ? undefined : pass.view().objectById(kind, metadata.id);
    return object === undefined ? [] : findObjectProblems(now(), kind, object);
  });
  const survey = now();
  const findings = [
    ...findDowntime(survey),
    ...findClusterProblems(survey),
    ...(checks === undefined ? [] : findReportedProblems(survey, checks)),
    ...findApplyProblems(survey),
    ...distinctSubjects(olderKernels),
    ...withFailedApplies(survey, [...ofVms, ...ofObjects]),
  ];
  const all = withFailedDrives(survey, withLostNodes(survey, findings, moved), rescued);
  return all.map((finding) => withServiceNames(survey.view, finding));
}

/** Nobody could store the loss of the quorum while it lasted. */
function planPastOutage({ nodeId, lastOutage }: ProblemReconcilerOptions, view: StoreView, nowMs: number) {
  const outage = lastOutage();
  if (outage === undefined || outage.durationMs < QUORUM_GRACE_MS) return [];
  const problem = quorumProblem(view, nodeId, outage.startTimeMs);
  if (problem === undefined || !isWithinLast(ELECTION_MS, outage.endTimeMs, nowMs)) return [];
  const isRecorded = view.problems
    .values()
    .some(({ value }) => value.id === problem.id && timeFromMessage(value.endTime) >= outage.startTimeMs);
  return isRecorded ? [] : [{ previous: undefined, next: { ...problem, endTime: timeToMessage(outage.endTimeMs) } }];
}
