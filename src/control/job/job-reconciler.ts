/** Begins the scheduled runs of jobs, gives each run a VM, stores its result, and deletes the VM. */
import { create } from "@bufbuild/protobuf";
import type { Job, JobRun } from "#gen/api/blixard/v1/job_pb.ts";
import { ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { jobSchedule } from "#gen/telemetry/spans.ts";
import type { Clock } from "#base/clock.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { jobKind, settingsOf } from "#kinds/declared/job/job.ts";
import { activeRunOf, addRun, assignedOf, changeActiveRun } from "#kinds/declared/job/runs.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { newVmOf } from "#kinds/vm-settings.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { timeToMessage, traceContextFromMessage, traceContextToMessage } from "#wire/common-codec.ts";
import type { Expiry } from "../loop/expiry.ts";
import { nothingDone, outcomeOf, planEach, type ReconcilePass, type Reconciler } from "../loop/reconciler.ts";
import { createSteadyClock } from "../loop/steady-clock.ts";
import { isRefusal, type OwnerWriter, type OwnerWrites, unlessOutdated } from "../owner/owner-writes.ts";
import { attributesOf, observeJobs, reportEnd } from "./job-signals.ts";
import { type JobStep, planJob } from "./plan-job.ts";

export interface JobReconcilerOptions {
  readonly ownerWrites: OwnerWrites;
  readonly clock: Clock;
  readonly expiry: Expiry;
  readonly telemetry: Telemetry;
}

const CONCURRENT_JOBS = 16;
/** A VM that was refused, for example by a quota, is requested again after this time. */
const REFUSAL_PAUSE_MS = 10_000;
/** Each look reads all jobs. The longest pause also limits the effect of a clock that was set. */
const PAUSE = { minimumMs: 1000, maximumMs: 15_000 };

export function createJobReconciler({ ownerWrites, clock, expiry, telemetry }: JobReconcilerOptions): Reconciler {
  const steady = createSteadyClock(clock);
  /** Each pass checks the jobs that have a run, because the view cannot name the owner of a VM that is gone. */
  const active = new Map<string, { requestAtMs: number }>();
  let nextLookAtMs = Infinity;
  let metrics: Disposable | undefined;

  function scopeOf({ view, objectIds }: ReconcilePass): ReadonlySet<string> {
    if (objectIds !== undefined) return new Set([...active.keys(), ...objectIds]);
    nextLookAtMs = Infinity;
    const all = view().objects(jobKind);
    return new Set([...active.keys(), ...all.map(({ metadata }) => metadata.id)]);
  }

  /** Undefined: there is nothing to do now. */
  function findWork(view: StoreView, id: string) {
    const job = view.objectById(jobKind, id);
    if (job === undefined || activeRunOf(job) === undefined) active.delete(id);
    else active.getOrInsert(id, { requestAtMs: 0 });
    if (job === undefined) return undefined;
    const step = planJob(job, view, { nowMs: steady.now(), expiry });
    const pauseMs = step.kind === "create_vm" ? (active.get(id)?.requestAtMs ?? 0) - clock.monotonicMs() : 0;
    nextLookAtMs = Math.min(nextLookAtMs, clock.monotonicMs() + (step.kind === "wait" ? step.forMs : pauseMs));
    return step.kind === "wait" || pauseMs > 0 ? undefined : { job, step };
  }

  async function take(step: Exclude<JobStep, { kind: "wait" }>, work: JobWork): Promise<void> {
    const { job, writer, signal } = work;
    const { tracing } = telemetry;
    const traceOf = (number: number | undefined) =>
      traceContextFromMessage(assignedOf(job).runs.find((run) => run.number === number)?.requested?.trace);
    switch (step.kind) {
      case "schedule":
        return tracing.span(jobSchedule, { parent: null, attributes: attributesOf(job) }, ({ context }) => {
          const change = {
            time: timeToMessage(steady.now()),
            caller: "schedule",
            trace: traceContextToMessage(context),
          };
          return writer.assign(addRun(assignedOf(job), { requested: create(ChangeSchema, change) }));
        });
      case "create_vm":
        if (await tracing.run(traceOf(step.run.number), () => createVm(work, step.run))) return;
        return void active.set(job.metadata.id, { requestAtMs: clock.monotonicMs() + REFUSAL_PAUSE_MS });
      case "store":
        await writer.assign(step.assigned);
        return step.ended && reportEnd(telemetry, job, step.ended);
      case "delete_vm": {
        const { id: vm, project, owner } = step.vm.intent;
        const request = { vm, project, purge: true, caller: `job ${job.metadata.name}` };
        await tracing.run(traceOf(owner?.version), () => writer.vms.changeVm("delete", request, signal));
      }
    }
  }

  return {
    name: "job",
    kinds: [jobKind.name, "group"],
    async reconcile(pass) {
      const { view, term } = pass;
      metrics ??= observeJobs(view, telemetry.metrics);
      const due = await planEach(pass, scopeOf(pass), (id) => (findWork(view(), id) === undefined ? [] : [id]));
      if (due.length === 0) return nothingDone;
      const writerOf = await ownerWrites.begin(term, jobKind.name);
      await forEachConcurrently(due, CONCURRENT_JOBS, async (id) => {
        const { job, step } = findWork(view(), id) ?? {};
        if (job === undefined || step === undefined) return;
        const work = { job, writer: writerOf(jobKind, job), signal: term.signal };
        await unlessOutdated(take(step, work)).catch(pass.deferError);
      });
      return outcomeOf(view().revision, { changed: due.length });
    },
    lookAgainAfterMs: () => Math.min(PAUSE.maximumMs, Math.max(PAUSE.minimumMs, nextLookAtMs - clock.monotonicMs())),
    termEnded() {
      active.clear();
      metrics?.[Symbol.dispose]();
      metrics = undefined;
    },
  };
}

interface JobWork {
  readonly job: ObjectOf<Job>;
  readonly writer: OwnerWriter<Job>;
  readonly signal: AbortSignal;
}

/** Resolves with false if the VM is refused. The run then has the reason. */
async function createVm({ job, writer, signal }: JobWork, run: JobRun): Promise<boolean> {
  const { id, name, project } = job.metadata;
  const owner = { kind: jobKind.name, id, name, version: run.number };
  // The suffix keeps it apart from the VMs of a deleted job with the same name.
  const request = { name: `${name}-r${run.number}-${id.slice(-4)}`, project, owner, caller: `job ${name}` };
  try {
    await writer.vms.createVm({ ...newVmOf(settingsOf(job)), secretVersions: undefined, ...request }, signal);
    return true;
  } catch (error) {
    if (!isRefusal(error)) throw error;
    const message = `its VM cannot be created: ${error.message}`;
    if (message !== run.message) await writer.assign(changeActiveRun(assignedOf(job), { message }));
    return false;
  }
}
