/**
 * Lets a server verify the user behind a call that an agent passes on. A certificate is public, so it proves nothing. The
 * client therefore signs each call with the user's key:
 *
 *   <time>.<SHA-256 of the first message>.<signature of both, the called node and the method>
 *
 * An agent can pass such a call on for a few minutes. It cannot make up another one.
 */
import { createPrivateKey, type KeyObject, sign, verify, X509Certificate } from "node:crypto";
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import type { Interceptor } from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import type { Secret } from "#base/secret.ts";
import { unlessAborted } from "#base/waiting.ts";
import { digestOf, signMessages } from "./stream-proof.ts";

export const PROOF_HEADER = "blixard-proof";

/** The lifetime applies in both directions, because the client's clock may be wrong. */
export const PROOF_LIFETIME_MS = 5 * 60_000;

export interface ProvedCall {
  /** The node that the client has called. */
  readonly nodeId: string;
  /** A full name such as `blixard.v1.VmService/CreateVm`. */
  readonly method: string;
}

export interface CheckedProof {
  /** The first message must have this digest. */
  readonly firstDigest: string;
  /** The user's. */
  readonly publicKey: KeyObject;
  /** No other call has it, and an agent cannot change it. */
  readonly id: string;
}

const PROOF = /^(\d{1,15})\.([\w-]{43})?\.([\w-]{1,128})$/;

/** It must be the last interceptor that changes requests. */
export function signCalls(privateKeyPem: Secret, nodeId: string, now: () => number): Interceptor {
  let loaded: KeyObject | undefined;
  return (next) => async (request) => {
    const key = (loaded ??= createPrivateKey(privateKeyPem.reveal()));
    const { input, name, parent } = request.method;
    function addProof(first: MessageShape<DescMessage> | undefined): void {
      const claim = `${Math.round(now())}.${first === undefined ? "" : digestOf(input, first)}`;
      const signature = sign("sha256", signedText({ nodeId, method: `${parent.typeName}/${name}` }, claim), key);
      request.header.set(PROOF_HEADER, `${claim}.${signature.toString("base64url")}`);
    }
    if (!request.stream) {
      addProof(request.message);
      return next(request);
    }
    const messages = signMessages(request.message[Symbol.asyncIterator](), request.method, key);
    const first = await unlessAborted(messages.next(), request.signal);
    addProof(first.done === true ? undefined : first.value);
    return next({ ...request, message: resume(first, messages) });
  };
}

/** This is not a generator, which could not pass on `throw` and `return` while it waits for the next message. */
function resume<T>(first: IteratorResult<T>, rest: AsyncIterator<T>): AsyncIterable<T> {
  const waiting = [first];
  const iterator: AsyncIterator<T> = {
    next: async () => waiting.pop() ?? rest.next(),
    ...(rest.throw && { throw: rest.throw.bind(rest) }),
    ...(rest.return && { return: rest.return.bind(rest) }),
  };
  return { [Symbol.asyncIterator]: () => iterator };
}

/**
 * @param certificate of the user, in DER
 * @throws BlixardError PERMISSION_DENIED
 */
export function checkProof(proof: string, certificate: Buffer, call: ProvedCall, nowMs: number): CheckedProof {
  const [, time, digest = "", signature] = PROOF.exec(proof) ?? [];
  const { publicKey } = new X509Certificate(certificate);
  const text = signedText(call, `${time}.${digest}`);
  if (signature === undefined || !verify("sha256", text, publicKey, Buffer.from(signature, "base64url"))) {
    throw notSigned(call.nodeId);
  }
  if (Math.abs(nowMs - Number(time)) <= PROOF_LIFETIME_MS)
    return { firstDigest: digest, publicKey, id: randomPartOf(signature) };
  throw new BlixardError(
    "PERMISSION_DENIED",
    `the signature of the call that ${call.nodeId} passed on is too old or too new`,
    {
      hint: "Compare your clock with that of the servers, or call a server.",
    },
  );
}

/** An ECDSA signature in DER is `30 <length> 02 <length of r> r …`. Everybody can change its other number, but not r. */
function randomPartOf(signature: string): string {
  const der = Buffer.from(signature, "base64url");
  return der.toString("base64url", 4, 4 + (der[3] ?? 0));
}

export function notSigned(nodeId: string): BlixardError {
  return new BlixardError("PERMISSION_DENIED", `node ${nodeId} passed on a call that its user has not signed`, {
    hint: "Call a server; `blixard node list` shows them. Only Blixard's own clients can work through other nodes.",
  });
}

function signedText({ nodeId, method }: ProvedCall, claim: string): Buffer {
  return Buffer.from(["blixard call", nodeId, method, claim].join("\n"));
}
