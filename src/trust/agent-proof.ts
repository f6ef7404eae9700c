/**
 * A certificate stays valid after its node was removed, and a client may never have heard of the removal. So the
 * certificates of agents have a mark, and a client sends such a node nothing until a server has vouched for its key:
 *
 *   client ── key and nonce ──► agent ──► server: is this key on record?
 *          ◄───────── the server's certificate and signature ──────────┘
 *
 * The client for programs uses this too, so it runs on Node.js 20.
 */
import { sign, verify, type X509Certificate } from "node:crypto";
import type { TrustMaterial } from "./trust-material.ts";

interface Question {
  readonly nodeId: string;
  readonly keyFingerprint: string;
  readonly nonce: string;
}

export function vouchForAgent(server: TrustMaterial, question: Question): { certificate: string; signature: string } {
  const signature = sign("sha256", statement(question), server.privateKeyPem.reveal());
  return { certificate: server.certificatePem, signature: signature.toString("base64url") };
}

export function hasVouched(server: X509Certificate, question: Question, signature: string): boolean {
  return verify("sha256", statement(question), server.publicKey, Buffer.from(signature, "base64url"));
}

function statement({ nodeId, keyFingerprint, nonce }: Question): Buffer {
  return Buffer.from(JSON.stringify(["blixard node has key", nodeId, keyFingerprint, nonce]));
}
