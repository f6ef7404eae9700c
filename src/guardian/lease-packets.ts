/**
 * The packets with which a guardian asks a witness for its lease. Pure. Each ends with the signature of its text.
 *
 *   "lease? NODE NONCE KEY STAMP SEQUENCE" ──► the witness records the time ──► "lease! NONCE STAMP"
 *                                          └─► the stamp is too old ──────────► "again! NONCE STAMP"
 *
 * An answer repeats the random nonce of its question, so a replayed one renews nothing. A question repeats the stamp of
 * the last answer, which is the time on the witness's own clock. So the witness can tell a recorded question from a new
 * one, also after its own restart, and the two need no common time of day. The sequence number orders questions that
 * have the same stamp.
 *
 * Packets without a signature end after the nonce.
 */
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import type { Signer } from "./lease-key.ts";

export interface Stamp {
  /** Each start of a witness has another one. */
  readonly witnessId: string;
  readonly uptimeMs: number;
}

interface Signed {
  readonly stamp: Stamp;
  readonly text: string;
  readonly signature: string;
}

export interface QuestionProof {
  /** The public key of the guardian that asks. */
  readonly key: string;
  readonly stamp: Stamp;
  readonly sequence: number;
}

export interface Question {
  readonly nodeId: string;
  readonly nonce: string;
  readonly signed: (Signed & QuestionProof) | undefined;
}

export interface Answer {
  /** `again` renews nothing, and only brings a stamp. */
  readonly kind: "lease" | "again";
  readonly nonce: string;
  readonly signed: Signed | undefined;
}

/** The first question to a witness has it. */
export const NO_STAMP: Stamp = { witnessId: "none", uptimeMs: 0 };

const WORD = String.raw`([\w-]{1,64})`;
const NUMBER = String.raw`(\d{1,15})`;
const OR_UNSIGNED = forOlderPeers("signedLeases", "?");
const QUESTION = new RegExp(
  String.raw`^lease\? ([\w.-]{1,253}) ${WORD}(?: ${WORD} ${WORD}:${NUMBER} ${NUMBER} ${WORD})${OR_UNSIGNED}$`,
);
const ANSWER = new RegExp(`^(lease|again)! ${WORD}(?: ${WORD}:${NUMBER} ${WORD})${OR_UNSIGNED}$`);

const textOf = ({ witnessId, uptimeMs }: Stamp): string => `${witnessId}:${uptimeMs}`;
const withSignature = (text: string, signer: Signer): string => `${text} ${signer.sign(text)}`;
const withoutSignature = (packet: string): string => packet.slice(0, packet.lastIndexOf(" "));

export function formatQuestion(
  nodeId: string,
  nonce: string,
  proof: QuestionProof,
  signer: Signer | undefined,
): string {
  const start = `lease? ${nodeId} ${nonce}`;
  if (signer === undefined) return forOlderPeers("signedLeases", start);
  return withSignature(`${start} ${proof.key} ${textOf(proof.stamp)} ${proof.sequence}`, signer);
}

export function formatAnswer(kind: Answer["kind"], nonce: string, stamp: Stamp, signer: Signer | undefined): string {
  const start = `${kind}! ${nonce}`;
  return signer === undefined
    ? forOlderPeers("signedLeases", start)
    : withSignature(`${start} ${textOf(stamp)}`, signer);
}

/** It does not verify the signature. */
export function parseQuestion(packet: string): Question | undefined {
  const [, nodeId, nonce = "", key = "", witnessId = "", uptimeMs, sequence, signature] = QUESTION.exec(packet) ?? [];
  if (nodeId === undefined) return undefined;
  if (signature === undefined) return { nodeId, nonce, signed: undefined };
  const stamp = { witnessId, uptimeMs: Number(uptimeMs) };
  return {
    nodeId,
    nonce,
    signed: { key, stamp, sequence: Number(sequence), text: withoutSignature(packet), signature },
  };
}

/** It does not verify the signature. */
export function parseAnswer(packet: string): Answer | undefined {
  const [, kind, nonce = "", witnessId = "", uptimeMs, signature] = ANSWER.exec(packet) ?? [];
  if (kind !== "lease" && kind !== "again") return undefined;
  if (signature === undefined) return { kind, nonce, signed: undefined };
  const stamp = { witnessId, uptimeMs: Number(uptimeMs) };
  return { kind, nonce, signed: { stamp, text: withoutSignature(packet), signature } };
}
