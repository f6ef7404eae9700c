/**
 * Extends the proof of a call (`call-proof.ts`) to all messages of its stream. Each has a field `proof`:
 *
 *   the first   <is last> <nonce>       The signature of the call covers it, so an agent cannot remove it.
 *   the others  <is last> <signature>   It covers the digest of the first message, the position, the flag and the message.
 *
 * A request without that field has only one message. The client for programs uses this too, so it runs on Node.js 20.
 */
import { hash, type KeyObject, randomBytes, sign, verify } from "node:crypto";
import { once } from "node:events";
import { type DescMessage, type DescMethod, fromBinary, type Message, toBinary } from "@bufbuild/protobuf";

type ProvedMessage = Message & { readonly proof?: Uint8Array };

const NONCE_BYTES = 16;
const NO_PROOF = new Uint8Array();

export function digestOf(schema: DescMessage, message: Message): string {
  return hash("sha256", toBinary(schema, message), "base64url");
}

function hasProofs({ input }: DescMethod): boolean {
  return input.field["proof"] !== undefined;
}

/** An upload must arrive whole. In a conversation, the next message may depend on the answer, so none is the last. */
function hasLastMessage({ methodKind }: DescMethod): boolean {
  return methodKind === "client_streaming";
}

/** This is not a generator, which could not pass on `throw` and `return` while it waits for the next message. */
export function signMessages(
  messages: AsyncIterator<Message>,
  method: DescMethod,
  key: KeyObject,
): AsyncIterator<Message> {
  if (!hasProofs(method)) return messages;
  let ahead: IteratorResult<Message> | undefined;
  let firstDigest: string | undefined;
  let position = 0;
  return {
    async next() {
      const current = ahead ?? (await messages.next());
      if (current.done === true) return current;
      let message = current.value;
      if (hasLastMessage(method)) {
        // The source may fill the same buffer again for its next message.
        message = fromBinary(method.input, toBinary(method.input, message));
        ahead = await messages.next();
      }
      const isLast = ahead?.done === true;
      const rest =
        firstDigest === undefined
          ? randomBytes(NONCE_BYTES)
          : sign("sha256", signedText(firstDigest, ++position, isLast, method, message), key);
      const value = { ...message, proof: Buffer.concat([Uint8Array.of(Number(isLast)), rest]) };
      firstDigest ??= digestOf(method.input, value);
      return { value };
    },
    ...(messages.throw && { throw: messages.throw.bind(messages) }),
    ...(messages.return && { return: messages.return.bind(messages) }),
  };
}

/**
 * Passes on the messages that the user has signed.
 * @param ended is aborted when the call has ended
 * @throws the result of `refuse`, also if an upload ends early
 */
export async function* checkMessages(
  messages: AsyncIterable<ProvedMessage>,
  method: DescMethod,
  { firstDigest, publicKey }: { readonly firstDigest: string; readonly publicKey: KeyObject },
  refuse: () => Error,
  ended: AbortSignal,
): AsyncGenerator<Message> {
  let position = 0;
  let isLast = false;
  for await (const message of messages) {
    const { proof = NO_PROOF } = message;
    isLast = proof[0] === 1;
    if (position === 0) {
      const lacksProof = hasProofs(method) && proof.length === 0;
      if (lacksProof || digestOf(method.input, message) !== firstDigest) throw refuse();
    } else {
      const text = signedText(firstDigest, position, isLast, method, message);
      if (!verify("sha256", text, publicKey, proof.subarray(1))) throw refuse();
    }
    position++;
    yield message;
  }
  if (position === 0 || !hasProofs(method) || isLast) return;
  if (hasLastMessage(method)) throw refuse();
  // A command would take an end that nobody has signed for the end of its input.
  if (!ended.aborted) await once(ended, "abort");
}

function signedText(firstDigest: string, position: number, isLast: boolean, { input }: DescMethod, message: Message) {
  const unsigned: ProvedMessage = { ...message, proof: NO_PROOF };
  return Buffer.from(["blixard message", firstDigest, position, isLast, digestOf(input, unsigned)].join("\n"));
}
