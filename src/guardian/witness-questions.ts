/** Asks the witnesses for a node's lease, and decides which answers count (`lease-packets.ts`). Simulated hosts use it too. */
import { type NodeLease, WITNESS_SILENCE_MS } from "#model/cluster/guest-lease.ts";
import type { Fence } from "./fence.ts";
import type { LeaseKey, Signer } from "./lease-key.ts";
import { formatQuestion, NO_STAMP, parseAnswer, type Stamp } from "./lease-packets.ts";

export interface WitnessQuestions {
  follow(lease: Pick<NodeLease, "nodeId" | "witnesses" | "witnessKeys">): void;
  /** Asks each witness once. */
  readonly ask: () => void;
  receive(packet: string): void;
  /** Returns the witnesses that have left their questions unanswered for as long as a lease lasts. */
  listSilent(): readonly string[];
}

export interface WitnessQuestionsOptions {
  readonly key: LeaseKey;
  readonly readUptimeMs: () => number;
  readonly fence: Pick<Fence, "confirm" | "hasEnded">;
  /** Says whether a guest depends on the lease. */
  readonly isWanted: () => boolean;
  /** Nobody else may be able to guess the result. */
  readonly newNonce: () => string;
  /** @param wasSilent says that the last question has had no answer */
  readonly send: (witness: string, packet: string, wasSilent: boolean) => void;
}

interface Target {
  readonly witness: string;
  /** Undefined: the witness cannot sign. */
  readonly key: string | undefined;
  readonly signer: Signer | undefined;
  stamp: Stamp;
  unansweredSinceMs?: number | undefined;
}

interface OpenQuestion {
  readonly target: Target;
  readonly askedMs: number;
  /** Only one question follows a request for another, so that the two guardians cannot keep each other busy. */
  mayRepeat: boolean;
}

export function createWitnessQuestions(options: WitnessQuestionsOptions): WitnessQuestions {
  const { key, readUptimeMs, fence } = options;
  /** The keys are the nonces. The oldest comes first. */
  const questions = new Map<string, OpenQuestion>();
  let targets = new Map<string, Target>();
  let ownId = "";
  let sequence = 0;

  function ask(target: Target, mayRepeat: boolean): void {
    const askedMs = readUptimeMs();
    const wasSilent = mayRepeat && target.unansweredSinceMs !== undefined;
    target.unansweredSinceMs ??= askedMs;
    // A key that is not valid must not make this guardian accept unsigned answers.
    if (target.key !== undefined && target.signer === undefined) return;
    const nonce = options.newNonce();
    questions.set(nonce, { target, askedMs, mayRepeat });
    const proof = { key: key.publicKey, stamp: target.stamp, sequence: ++sequence };
    options.send(target.witness, formatQuestion(ownId, nonce, proof, target.signer), wasSilent);
  }

  function targetFor(witness: string, publicKey: string | undefined): Target {
    const known = targets.get(witness);
    if (known !== undefined && known.key === publicKey) return known;
    const signer = publicKey === undefined ? undefined : key.signerWith(publicKey);
    return { witness, key: publicKey, signer, stamp: NO_STAMP };
  }

  return {
    follow({ nodeId, witnesses, witnessKeys }) {
      ownId = nodeId;
      targets = new Map(witnesses.map((witness) => [witness, targetFor(witness, witnessKeys?.[witness])]));
    },
    ask() {
      if (targets.size === 0) return;
      const nowMs = readUptimeMs();
      for (const [nonce, { askedMs }] of questions) if (nowMs - askedMs > WITNESS_SILENCE_MS) questions.delete(nonce);
      // No answer renews a lease that has ended, and a question would only keep the guests from starting elsewhere.
      const isWanted = options.isWanted() && !fence.hasEnded();
      for (const target of targets.values()) {
        if (isWanted) ask(target, true);
        else target.unansweredSinceMs = undefined;
      }
    },
    receive(packet) {
      const answer = parseAnswer(packet);
      const question = answer && questions.get(answer.nonce);
      if (answer === undefined || question === undefined) return;
      const { target, askedMs, mayRepeat } = question;
      const { signed } = answer;
      const isGenuine = signed ? target.signer?.verify(signed.text, signed.signature) : target.key === undefined;
      if (isGenuine !== true || targets.get(target.witness) !== target) return;
      if (signed !== undefined) target.stamp = newerOf(target.stamp, signed.stamp);
      question.mayRepeat = false;
      if (answer.kind === "again") return mayRepeat ? ask(target, false) : undefined;
      questions.delete(answer.nonce);
      target.unansweredSinceMs = undefined;
      fence.confirm(target.witness, askedMs);
    },
    listSilent() {
      const nowMs = readUptimeMs();
      const isSilent = ({ unansweredSinceMs = nowMs }: Target): boolean =>
        nowMs - unansweredSinceMs >= WITNESS_SILENCE_MS;
      return [...targets.values()].filter(isSilent).map(({ witness }) => witness);
    },
  };
}

/** Answers can overtake each other, and the witness takes a question with an older stamp for a replay. */
function newerOf(known: Stamp, received: Stamp): Stamp {
  return known.witnessId === received.witnessId && known.uptimeMs > received.uptimeMs ? known : received;
}
