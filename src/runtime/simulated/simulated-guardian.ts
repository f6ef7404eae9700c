/** The leases of a simulated host. Only the way of the packets between guardians, and their signatures, are simulated. */
import type { Clock } from "#base/clock.ts";
import { NOT_NEEDED } from "#base/waiting.ts";
import { createFence, type Fence } from "#guardian/fence.ts";
import type { LeaseKey, Signer } from "#guardian/lease-key.ts";
import { createWitnessAnswers } from "#guardian/witness-answers.ts";
import { createWitnessQuestions } from "#guardian/witness-questions.ts";
import { createWitnessRecord, type WitnessRecord } from "#guardian/witness-record.ts";
import { firstLeaseOf, type NodeLease, WITNESS_INTERVAL_MS } from "#model/cluster/guest-lease.ts";
import { guestRuleOf } from "#model/cluster/guest-rule.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { parseServerAddress } from "#base/url-parts.ts";
import type { LaunchRequest } from "../runtime.ts";
import type { SimulatedHostOptions } from "./simulated-host.ts";

export interface SimulatedGuardian {
  /** It counts the guardians of its host. */
  readonly number: number;
  readonly fence: Fence;
  readonly publicKey: string | undefined;
  firstLeaseOf(request: LaunchRequest): "none" | "node";
  setLease(lease: NodeLease): void;
  askWitnesses(): void;
  isWitness(): boolean;
  /** Returns the answer to another guardian's packet. */
  answer(packet: string): string | undefined;
  silenceMsOf(nodeId: string, refuses: boolean): number;
  stop(): void;
}

/** Real signatures would take a large part of a simulation's time, and nobody forges them here. */
const SIGNER: Signer = { sign: () => "signed", verify: (_text, signature) => signature === "signed" };
const key: LeaseKey = { publicKey: "simulated", signerWith: () => SIGNER };

/** @param isWanted says whether a guest depends on the lease */
export function startSimulatedGuardian(
  options: SimulatedHostOptions,
  isWanted: () => boolean,
  { number, cannotSign }: { readonly number: number; readonly cannotSign: boolean },
): SimulatedGuardian {
  const { clock, readUptimeMs = () => clock.monotonicMs() } = options;
  const fence = createFence({ clock, readUptimeMs, pollMs: Infinity });
  const answers = createWitnessAnswers({ key, witnessId: String(number), readUptimeMs });
  const hostNames = new Map<string, string>();
  let nonceCount = 0;
  const newNonce = (): string => String(++nonceCount);
  const questions = createWitnessQuestions({ key, readUptimeMs, fence, isWanted, newNonce, send });
  let record: WitnessRecord | undefined;
  let asking: AbortController | undefined;

  function send(witness: string, packet: string): void {
    const name = hostNames.getOrInsertComputed(witness, () => parseServerAddress(witness)?.host ?? "");
    const answer = (options.sendTo ?? options.reach)?.(name)?.answerGuardian(packet);
    if (answer !== undefined && options.reach?.(name) !== undefined) questions.receive(answer);
  }

  return {
    number,
    fence,
    publicKey: cannotSign ? undefined : key.publicKey,
    firstLeaseOf: ({ spec, owner }) => firstLeaseOf(guestRuleOf(spec, owner)),
    setLease(given) {
      const lease = forOlderPeers("signedLeases", cannotSign) ? { ...given, witnessKeys: undefined } : given;
      fence.setNodeLease(lease);
      questions.follow(lease);
      answers.follow(lease);
      if (lease.bind !== undefined) record ??= createWitnessRecord(readUptimeMs);
      if (lease.witnesses.length > 0 && asking === undefined && options.reach !== undefined)
        repeat(clock, (asking = new AbortController()).signal, questions.ask);
    },
    askWitnesses: questions.ask,
    isWitness: () => record !== undefined,
    answer: (packet) => record && answers.answer(packet, record),
    silenceMsOf: (nodeId, refuses) => record?.silenceMsOf(nodeId, refuses) ?? 0,
    stop() {
      asking?.abort(NOT_NEEDED);
      fence.setNodeLease({ deadlineMs: undefined, witnesses: [] });
    },
  };
}

function repeat(clock: Clock, signal: AbortSignal, work: () => void): void {
  function onDue(): void {
    work();
    repeat(clock, signal, work);
  }
  clock.delay(WITNESS_INTERVAL_MS, signal).then(onDue, () => undefined);
}
