/**
 * Applies Compose files to a simulated cluster of one node: with the real translation, API, planner, store and agent.
 * It also plays the programs: jobs and those with the variable `ENDS` complete, and those with `FAULT` crash.
 */
import assert from "node:assert/strict";
import type { DescService } from "@bufbuild/protobuf";
import { type Client, createClient } from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import { messagesOf } from "#cli/commands/apply/send-files.ts";
import type { ProjectRequest } from "#cli/compose/read/load-project.ts";
import type { ConsentFields } from "#control/apply/consent.ts";
import { type ApplyResponse, ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { hasEnded } from "#kinds/apply-state.ts";
import type { SimulatedGuest, SimulatedProgram } from "#runtime/simulated/simulated-host.ts";
import { applyStateName } from "#view/apply-texts.ts";
import { translateRpcErrors } from "#wire/rpc-error.ts";
import { ADMIN, createSimulatedCluster, type SimulatedCluster } from "../world/cluster.ts";
import { prepareApply } from "./prepare-apply.ts";

export type ApplyFlags = Partial<ConsentFields> & { readonly prune: boolean };

export interface Outcome {
  /** "refused", "unchanged", or the last state of the apply, such as "succeeded" or "went back". */
  readonly result: string;
  /** Has all that the user reads: problems with their hints, warnings, the failure and notes. */
  readonly text: string;
  /** The translation has made these two. The objects have the form `KIND NAME`. */
  readonly notes?: readonly string[];
  readonly declared?: readonly string[];
  /** The apply has succeeded before it was taken back. */
  readonly hasFailedLater?: boolean;
}

export type Driver = Awaited<ReturnType<typeof startDriver>>;

const CAPACITY = { vcpus: 64, memoryBytes: 2 ** 37, diskBytes: 2 ** 42 };
const FAILURE = "faulty ended with exit code 1";
const STEP_MS = 200;
/** An apply that takes longer waits for something that never happens. Each service that may end can take a minute. */
const LIMIT_MS = 8 * 60_000;
/** Three crashes and the pauses between them take less. */
const CRASH_LOOP_MS = 30_000;

/** Nothing takes long on its node, because each simulated second costs processor time. */
export function createSmallCluster(seed: number): Promise<SimulatedCluster> {
  return createSimulatedCluster({ seed, nodes: 1, capacity: CAPACITY, hosts: { durationOf: () => 2 } });
}

type OnStart = (guest: SimulatedGuest, programs: readonly string[]) => void;

/** Call it inside of `cluster.scheduler.run`. @param onStart gets the programs that have a new process, with or without a boot */
export async function startDriver(cluster: SimulatedCluster, onStart: OnStart) {
  const [machine = assert.fail("the cluster has a node")] = cluster.machines;
  const started = new WeakSet<SimulatedProgram>();
  const booted = new WeakSet<SimulatedGuest>();
  let hasLateFaults = false;

  function runPrograms(): void {
    for (const guest of machine.host.guests.values().toArray()) {
      if (guest.state !== "ready") continue;
      const fresh = [...guest.programs.values()].filter((program) => !started.has(program));
      for (const program of fresh) started.add(program);
      if (fresh.length > 0)
        onStart(
          guest,
          fresh.map(({ name }) => name),
        );
      const wasUp = booted.has(guest);
      booted.add(guest);
      const { environment, labels } = guest.request.spec;
      const has = (fault: string): boolean => environment.some((text) => text.endsWith(`FAULT=${fault}`));
      // A program that a running guest has got cannot end that guest at once.
      if (has("at-once") && wasUp) guest.notify({ message: `Program ${FAILURE}.`, failure: FAILURE });
      else if (has("at-once") || (hasLateFaults && has("later"))) guest.end("program_failed");
      else if (labels["job"] !== undefined || environment.includes("ENDS=1")) guest.end("completed");
    }
  }

  async function passUntil(isDone: () => boolean, limitMs = LIMIT_MS): Promise<boolean> {
    for (let passedMs = 0; !isDone(); passedMs += STEP_MS) {
      if (passedMs >= limitMs) return false;
      await cluster.clock.delay(STEP_MS);
      runPrograms();
    }
    return true;
  }

  function client<S extends DescService>(service: S): Client<S> {
    const transport = cluster.transportTo(machine.id, ADMIN);
    return createClient(service, {
      unary: (...call) => translateRpcErrors(() => transport.unary(...call)),
      stream: (...call) => translateRpcErrors(() => transport.stream(...call)),
    });
  }

  /** Guests also boot while the call waits for the leader. */
  async function follow(call: Promise<ApplyResponse>, awaitsCrashes = false): Promise<Outcome> {
    let isAnswered = false;
    const answer = call.finally(() => (isAnswered = true)).catch((error: unknown) => error);
    await passUntil(() => isAnswered);
    const response = await answer;
    if (response instanceof BlixardError && response.fault === "user")
      return { result: "refused", text: `${response.message}. ${response.hint}` };
    const { plan, apply: begun } = await call;
    const problems = plan?.problems.map(({ message, hint }) => `${message}. ${hint}`) ?? [];
    if (problems.length > 0) return { result: "refused", text: problems.join("\n") };
    if (begun === undefined) return { result: "unchanged", text: plan?.warnings.join("\n") ?? "" };
    const read = () => cluster.view().applies.get(begun.id)?.value.apply ?? begun;
    async function awaitEnd(): Promise<void> {
      if (!(await passUntil(() => hasEnded(read()))))
        assert.fail(`it does not end: ${read().progress}. ${read().failure?.message ?? ""}`);
    }
    await awaitEnd();
    hasLateFaults = awaitsCrashes && read().isOnProbation;
    const hasFailedLater = hasLateFaults && (await passUntil(() => !read().isOnProbation, CRASH_LOOP_MS));
    hasLateFaults = false;
    await awaitEnd();
    const { failure, notes } = read();
    const text = [...(plan?.warnings ?? []), failure?.message ?? "", ...notes].filter(Boolean).join("\n");
    return { result: applyStateName(read()), text, hasFailedLater };
  }

  machine.start();
  await passUntil(() => machine.daemon !== undefined && cluster.view().node(machine.id)?.alive === true);

  return {
    client,
    guests: (): readonly SimulatedGuest[] => machine.host.guests.values().toArray(),
    /** Does what `blixard apply --wait` does, and also waits for the rollback after a late fault. @throws ConfigError */
    async apply(sources: ProjectRequest, flags: ApplyFlags): Promise<Outcome> {
      const request = await prepareApply(client, cluster.view(), sources);
      const messages = messagesOf(request, { ...request.header, ...flags });
      const hasLateFault = sources.files[0].text.includes('"FAULT":"later"');
      const declared = request.tables.map(({ format, declaration }) => `${format.kind} ${declaration.name}`);
      return { ...(await follow(client(ApplyService).apply(messages), hasLateFault)), notes: request.notes, declared };
    },
    undo: (consent: Partial<ConsentFields> = {}): Promise<Outcome> => follow(client(ApplyService).undoApply(consent)),
    /** Lets the programs run until the condition holds. Resolves with false if it never does. */
    passUntil,
  };
}
