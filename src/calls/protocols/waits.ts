/**
 * Measures how long a client waits on a connection whose content cannot be read. A `wait` lasts from a question to the
 * first byte of its answer, and a `receive` from there to the last byte, if that takes long.
 *
 * The rest of this file keeps idle time out, with nothing but sizes and times: questions that get no answer, heartbeats,
 * messages that a server pushes, and the alert with which TLS closes. It also looks past what TLS and HTTP/2 answer at
 * once, before the real answer comes.
 */
import { copyOf, uint16be } from "../bytes.ts";
import type { CallShape } from "../call.ts";
import { namedShape } from "../shapes/shape-cache.ts";
import type { Conversation, OpenCall, Parser, Side, SideReader } from "./conversation.ts";
import { RECORD_HEADER_BYTES, recordTypes, serverNameOf } from "./server-name.ts";

/** Packets that are further apart belong to different messages. */
const PAUSE_MS = 200;
/** Heartbeats are further apart than this. */
const SILENCE_MS = 1_000;
/** A shorter rest of an answer is not worth a call of its own. */
const NOTABLE_MS = 20;
/** HTTP/2's PING has this size. Its acknowledgements, and the heartbeats of other protocols, are smaller. */
const LARGEST_CONTROL_BYTES = 17;
/** TLS 1.3 adds a header, a type and a tag to each message. */
const TLS_OVERHEAD_BYTES = 22;
const ALERT_BYTES = TLS_OVERHEAD_BYTES + 2;
/** HTTP/2's GOAWAY and an alert together are smaller than any answer. */
const SMALLEST_LATE_ANSWER_BYTES = 100;
/** Session tickets and settings are smaller than this. */
const LARGEST_PRELUDE_BYTES = 4_096;
/** The name of the server comes before or directly behind the keys. */
const EXAMINED_HELLO_BYTES = 4_096;

const shapesOf = (protocol: "tcp" | "tls"): Readonly<Record<"wait" | "receive", CallShape>> => ({
  wait: namedShape(protocol, "wait"),
  receive: namedShape(protocol, "receive"),
});
const SHAPES = { tcp: shapesOf("tcp"), tls: shapesOf("tls") } as const;
const HANDSHAKE = namedShape("tls", "handshake");

/** `handshake` is TLS from its first byte on. */
export type Opaque = "tcp" | "tls" | "handshake";

export class Waits implements Parser {
  readonly client = this.#readerOf("client");
  readonly server = this.#readerOf("server");
  readonly #conversation: Conversation;
  readonly #protocol: "tcp" | "tls";
  #hello: Buffer | undefined;
  #phase: "hello" | "handshake" | "first question" | "established";
  #open: OpenCall | undefined;
  #questionBytes = 0;
  #clientMs = -Infinity;
  /** The time of the first packet of the answer that may still be arriving. */
  #answerMs: number | undefined;
  #answerBytes = 0;
  #serverMs = -Infinity;
  /** What the server has sent so far may only be the prelude to its answer. */
  #expectsAnswer = false;
  #wasPushed = false;
  #isOneWay = false;
  /** The server pushes messages, as a queue does. What the client sends then are mostly acknowledgements. */
  #isSubscriber = false;
  /** The client has offered HTTP in its greeting. */
  #isHttp = false;

  constructor(conversation: Conversation, kind: Opaque) {
    this.#conversation = conversation;
    this.#protocol = kind === "tcp" ? "tcp" : "tls";
    this.#phase = kind === "handshake" ? "hello" : "established";
  }

  #readerOf(side: Side): SideReader {
    const note = (length: number): void => (side === "client" ? this.#noteQuestion(length) : this.#noteAnswer(length));
    return {
      read: (bytes, start, end) => {
        if (side === "client" && this.#phase === "hello") this.#readHello(bytes, start, end);
        if (!this.#isAlert(bytes, start, end)) note(end - start);
        return end;
      },
      miss: (length, isTimeKnown) => {
        if (this.#phase === "hello") this.#phase = "handshake";
        if (isTimeKnown) return note(length);
        if (side === "client" || this.#open === undefined) return;
        this.#dropOpen();
        this.#phase = "established";
        this.#conversation.reportLoss("gap");
      },
      canMiss: () => this.#phase !== "hello",
      release: () => this.#discardHello(),
    };
  }

  #readHello(bytes: Buffer, start: number, end: number): void {
    const earlier = this.#hello;
    const piece = bytes.subarray(start, Math.min(end, start + EXAMINED_HELLO_BYTES - (earlier?.length ?? 0)));
    const hello = earlier === undefined ? piece : Buffer.concat([earlier, piece]);
    this.#discardHello();
    const length = Math.min(RECORD_HEADER_BYTES + uint16be(hello, 3), EXAMINED_HELLO_BYTES);
    if (hello.length < length && this.#conversation.context.budget.take(hello.length)) {
      this.#hello = copyOf(hello, 0, hello.length);
    } else {
      this.#conversation.connection.serverName = serverNameOf(hello) ?? this.#conversation.connection.serverName;
      this.#isHttp = hello.includes("\x02h2") || hello.includes("\x08http/1.1");
      this.#phase = "handshake";
    }
  }

  #discardHello(): void {
    this.#conversation.context.budget.release(this.#hello?.length ?? 0);
    this.#hello = undefined;
  }

  #isAlert(bytes: Buffer, start: number, end: number): boolean {
    if (this.#protocol === "tcp" || end - start !== RECORD_HEADER_BYTES + uint16be(bytes, start + 3)) return false;
    return bytes[start] === recordTypes.alert || (bytes[start] === recordTypes.data && end - start === ALERT_BYTES);
  }

  /** Databases have no heartbeats, and their shortest statements can take long. */
  #isControl(length: number): boolean {
    if (this.#conversation.connection.system !== undefined) return false;
    return length <= LARGEST_CONTROL_BYTES + (this.#protocol === "tls" ? TLS_OVERHEAD_BYTES : 0);
  }

  #noteQuestion(length: number): void {
    const { nowMs } = this.#conversation;
    const isControl = this.#isControl(length);
    const isReply = this.#wasPushed && nowMs - this.#serverMs < PAUSE_MS;
    if (isControl && (this.#expectsAnswer || isReply)) return;
    if (this.#open !== undefined && nowMs - this.#clientMs > PAUSE_MS) {
      // A client may send heartbeats while it waits.
      if (isControl && !this.#isControl(this.#questionBytes)) return;
      this.#isOneWay = this.#phase === "established" && !this.#isControl(this.#questionBytes);
      this.#dropOpen();
    }
    this.#clientMs = nowMs;
    this.#wasPushed = this.#expectsAnswer = false;
    if (this.#open === undefined) {
      this.#endAnswer();
      this.#questionBytes = 0;
      const isHandshake = this.#phase === "hello" || this.#phase === "handshake";
      this.#open = this.#begin(isHandshake ? HANDSHAKE : SHAPES[this.#protocol].wait, nowMs);
    }
    this.#questionBytes += length;
  }

  #noteAnswer(length: number): void {
    const { nowMs } = this.#conversation;
    const silenceMs = nowMs - this.#serverMs;
    if (this.#open !== undefined) {
      this.#answerOpen(this.#open, length);
    } else if (this.#expectsAnswer && length >= SMALLEST_LATE_ANSWER_BYTES && silenceMs >= NOTABLE_MS) {
      this.#report(SHAPES[this.#protocol].wait, this.#serverMs, nowMs);
      [this.#answerMs, this.#expectsAnswer] = [nowMs, false];
    } else if (silenceMs > PAUSE_MS) {
      // A heartbeat does not shorten the wait for an answer.
      if (this.#expectsAnswer) return;
      this.#endAnswer();
      if (silenceMs > SILENCE_MS) this.#notePush(length);
    }
    this.#serverMs = nowMs;
    this.#answerBytes += length;
    if (this.#answerBytes > LARGEST_PRELUDE_BYTES) this.#expectsAnswer = false;
  }

  #answerOpen(call: OpenCall, length: number): void {
    const { nowMs, connection } = this.#conversation;
    const isControlQuestion = this.#isControl(this.#questionBytes);
    if (this.#wasIdle(isControlQuestion, length)) {
      this.#notePush(length);
      return this.#dropOpen();
    }
    this.#open = undefined;
    this.#conversation.end(call, "answered");
    [this.#answerMs, this.#answerBytes, this.#isOneWay] = [nowMs, 0, false];
    const mayBePrelude = this.#phase === "first question" || this.#isControl(length);
    this.#expectsAnswer =
      this.#protocol === "tls" && connection.system === undefined && !isControlQuestion && mayBePrelude;
    if (call.shape === HANDSHAKE) [this.#phase, this.#expectsAnswer] = ["first question", false];
    else this.#phase = "established";
  }

  /** A greeting, and the rest of an answer when a connection is joined, come unasked too. */
  #notePush(length: number): void {
    const isKnown = this.#isHttp || this.#conversation.connection.system !== undefined;
    this.#wasPushed = true;
    this.#isSubscriber ||= !isKnown && !this.#isControl(length) && this.#serverMs > -Infinity;
  }

  /** Returns whether the server's bytes only happen to follow the client's. */
  #wasIdle(isControlQuestion: boolean, answerBytes: number): boolean {
    const waitedMs = this.#conversation.nowMs - this.#clientMs;
    if (this.#isSubscriber) return waitedMs > PAUSE_MS;
    // HTTP/2 compresses a repeated request to the size of a heartbeat. An acknowledgement would follow the server at once.
    const isRequest =
      this.#isHttp && answerBytes >= SMALLEST_LATE_ANSWER_BYTES && this.#clientMs - this.#serverMs > PAUSE_MS;
    return isControlQuestion && !isRequest && waitedMs > SILENCE_MS;
  }

  #endAnswer(): void {
    const answerMs = this.#answerMs;
    this.#answerMs = undefined;
    if (answerMs !== undefined && this.#serverMs - answerMs >= NOTABLE_MS)
      this.#report(SHAPES[this.#protocol].receive, answerMs, this.#serverMs);
  }

  #begin(shape: CallShape, startMs: number): OpenCall | undefined {
    const call = this.#conversation.begin(this.#conversation.draft(shape, startMs));
    if (call === undefined) this.#conversation.reportLoss("memory");
    return call;
  }

  #report(shape: CallShape, startMs: number, endMs: number): void {
    const call = this.#begin(shape, startMs);
    if (call !== undefined) this.#conversation.end(call, "answered", undefined, endMs);
  }

  #dropOpen(): void {
    if (this.#open !== undefined) this.#conversation.drop(this.#open);
    this.#open = undefined;
  }

  expire(nowMs: number): void {
    if (nowMs - this.#serverMs > PAUSE_MS) this.#endAnswer();
  }

  /** A client that closes long after a question has given up. A last message directly before the end needs no answer. */
  finish(side: Side): void {
    this.#endAnswer();
    const call = this.#open;
    const hasWaited = this.#conversation.nowMs - this.#clientMs > SILENCE_MS;
    const isQuestion =
      !this.#isOneWay &&
      !this.#isSubscriber &&
      !this.#isControl(this.#questionBytes) &&
      this.#questionBytes >= this.#leastQuestionBytes();
    if (call !== undefined && side === "client" && hasWaited && isQuestion)
      this.#conversation.end(call, "aborted", "timeout");
    this.#dropOpen();
  }

  /** The client's last message of the handshake needs no answer. */
  #leastQuestionBytes(): number {
    return this.#phase === "first question" ? SMALLEST_LATE_ANSWER_BYTES : 0;
  }
}
