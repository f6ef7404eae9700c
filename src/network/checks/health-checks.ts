/**
 * Decides which health checks the guests of this node get, and reports the verdicts for each VM.
 *
 *   members and services ─► runs ─► checker ─► statistics ─► verdicts ─► a file for the next daemon, and `onChecks`
 *
 * Checks have their own HAProxy. They get past all rules, so the process that reads strangers' requests must not be
 * able to send them.
 */
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import * as z from "zod/mini";
import { messageWithHint } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { networkChecks, networkProgramUp } from "#gen/telemetry/metrics.ts";
import type { CheckResult, NetworkMember, NetworkService, PrivateNetwork } from "#model/network/network.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import { type CheckerOptions, createChecker } from "./checker.ts";
import { type CheckRun, judgeRun, planChecks, runSchema, serverOf } from "./plan-checks.ts";

export interface HealthChecks {
  /** Plans the checks of these VMs again. Until the first call, the checker keeps what an earlier daemon has told it. */
  update(vmIds: Iterable<string>): void;
  /** The VMs that have checks, also those of an earlier daemon. */
  vmIds(): Iterable<string>;
  problemsOf(networkId: string): readonly string[];
  /** The checks go on. */
  stop(): Promise<void>;
}

export interface HealthChecksOptions extends CheckerOptions {
  readonly networks: ReadonlyMap<string, PrivateNetwork>;
  /** Undefined: its guest does not run on this node. */
  guestOf(vmId: string): NetworkMember | undefined;
  servicesOf(networkId: string): Iterable<NetworkService>;
  onChecks(vmId: string, results: readonly CheckResult[]): void;
}

const recordSchema = z.record(z.string(), z.array(runSchema));

/** A reading takes longer with each check, so the pause grows too. */
const READ_PAUSE = { whileStartingMs: 50, otherwiseMs: 500, forEachCheckMs: 1 };
const RETRY = { initialMs: 200, maximumMs: 2_000 };

export function createHealthChecks(options: HealthChecksOptions): HealthChecks {
  const { clock } = options;
  const checker = createChecker(options);
  const recordPath = join(options.dir, "runs.json");
  const runsByVm = new Map(Object.entries(matchJson(recordSchema, readOrEmptySync(recordPath)) ?? {}));
  const allRuns = (): readonly CheckRun[] => [...runsByVm.values()].flat();
  /** Only VMs that this daemon has planned have an entry. The guests of the others may have ended. */
  const reported = new Map<string, readonly CheckResult[] | undefined>();
  const wake = createWakeSignal(clock);
  let isRecorded = true;
  let isStarted = false;
  let problem: string | undefined;
  const signals = observeChecks(options, allRuns, () => problem === undefined);

  function set(vmId: string, runs: CheckRun[]): void {
    runsByVm.set(vmId, runs);
    isRecorded = false;
    const results = runs.flatMap(({ check: { serviceId }, verdict }) => (verdict ? [{ serviceId, ...verdict }] : []));
    // A missing result would take the VM out of that service.
    if (results.length < runs.length || isDeepStrictEqual(results, reported.get(vmId))) return;
    reported.set(vmId, results);
    if (runs.length === 0) for (const known of [runsByVm, reported]) known.delete(vmId);
    options.onChecks(vmId, results);
  }

  function plan(vmId: string): void {
    const member = options.guestOf(vmId);
    const before = runsByVm.get(vmId) ?? [];
    const checks = member === undefined ? [] : planChecks(member, options.servicesOf(member.networkId));
    if (before.length === 0 && checks.length === 0) return;
    const runs = checks.map(
      (check): CheckRun =>
        before.find((run) => isDeepStrictEqual(run.check, check)) ?? {
          id: randomUUID(),
          check,
          phase: "starting",
          startTimeMs: clock.now(),
        },
    );
    reported.getOrInsert(vmId, undefined);
    set(vmId, runs);
    wake.wake();
  }

  async function pass(): Promise<number> {
    if (runsByVm.size === 0) return checker.remove().then(() => Infinity);
    const rows = await checker.sync(allRuns());
    for (const vmId of reported.keys()) {
      const before = runsByVm.get(vmId) ?? [];
      const after = before.map((run) => judgeRun(run, rows.get(serverOf(run)) ?? {}, Math.round(clock.now())));
      if (after.some((run, index) => run !== before[index])) set(vmId, after);
    }
    await record();
    const runs = allRuns();
    const { whileStartingMs, otherwiseMs, forEachCheckMs } = READ_PAUSE;
    const isStarting = runs.some((run) => run.phase === "starting" || !rows.has(serverOf(run)));
    return (isStarting ? whileStartingMs : otherwiseMs) + runs.length * forEachCheckMs;
  }

  async function record(): Promise<void> {
    if (isRecorded) return;
    isRecorded = true;
    await replaceVolatileFile(recordPath, JSON.stringify(Object.fromEntries(runsByVm)));
  }

  const warning = "cannot run the health checks; their last results stay";
  const task = { name: "health_checks", warning, toleratedFailures: 2, clock, backoff: RETRY, wake } as const;
  const loop = options.tasks.repeat(task, async () => {
    try {
      const pauseMs = await pass();
      problem = undefined;
      return pauseMs;
    } catch (error) {
      isRecorded = false;
      problem = `Health checks do not run, so their last results stay: ${messageWithHint(error)}`;
      throw error;
    }
  });

  return {
    update(vmIds) {
      for (const vmId of new Set(vmIds)) plan(vmId);
      isStarted = true;
      loop.start();
    },
    vmIds: () => runsByVm.keys(),
    problemsOf: (networkId) =>
      problem !== undefined && allRuns().some(({ check }) => check.networkId === networkId) ? [problem] : [],
    async stop() {
      signals[Symbol.dispose]();
      await loop.stop();
      await (isStarted && runsByVm.size === 0 ? checker.remove() : checker.release());
    },
  };
}

function observeChecks(
  { metrics, networks }: HealthChecksOptions,
  allRuns: () => readonly CheckRun[],
  isWorking: () => boolean,
): Disposable {
  return metrics.observeGroup({
    name: "health_checks",
    metrics: [networkChecks, networkProgramUp],
    intervalMs: 5_000,
    timeoutMs: 10_000,
    async collect(observer) {
      for (const [networkId, runs] of Map.groupBy(allRuns(), ({ check }) => check.networkId)) {
        const network = networks.get(networkId);
        if (network === undefined) continue;
        const ofNetwork = { "blixard.project.name": network.project, "blixard.network.name": network.name };
        observer.observe(networkProgramUp, Number(isWorking()), { ...ofNetwork, "blixard.network.program": "checker" });
        for (const result of ["passed", "failed"] as const) {
          const { length } = runs.filter(({ verdict }) => verdict?.isPassing === (result === "passed"));
          observer.observe(networkChecks, length, { ...ofNetwork, "blixard.network.check.result": result });
        }
      }
    },
  });
}
