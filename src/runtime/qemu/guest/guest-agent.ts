/**
 * Client for Blixard's agent in one guest. It outlives sessions and connections: a request waits for the next session.
 * `agent-link.ts` decides what is asked when; `../channel/` has the protocol.
 */
import type { Duplex } from "node:stream";
import type { BlixardError } from "#base/errors.ts";
import { atMost, NOT_NEEDED, succeeds, unlessAborted } from "#base/waiting.ts";
import type { FrozenFileSystems } from "../../guest-channel.ts";
import { AgentPort, type AgentPortOptions, type AgentSession, type StreamRequest } from "../channel/agent-port.ts";
import type { AgentStream } from "../channel/agent-stream.ts";
import { unavailable, withoutAgent } from "../channel/channel-errors.ts";
import { requireSuccess } from "../channel/guest-commands.ts";

export interface GuestAgentOptions extends Omit<AgentPortOptions, "stream"> {
  /** The guest must have an agent. Otherwise, one that has never answered is taken to have none. */
  readonly isExpected: boolean;
}

/** A guest without KVM on a busy host needs this long. */
const SESSION_TIMEOUT_MS = 30_000;
const UNEXPECTED_SESSION_TIMEOUT_MS = 5_000;
const THAW_TIMEOUT_MS = 10_000;

export class GuestAgent {
  /** The port of the latest connection. */
  port: AgentPort | undefined;
  readonly #options: GuestAgentOptions;
  #hasAnswered = false;
  /** Called when the agent answers a hello. */
  readonly #waiting = new Set<() => void>();

  constructor(options: GuestAgentOptions) {
    this.#options = options;
  }

  connect(stream: Duplex): void {
    this.port = new AgentPort({
      ...this.#options,
      stream,
      onSession: (session) => {
        this.#hasAnswered = true;
        for (const wake of this.#waiting) wake();
        this.#options.onSession(session);
      },
    });
  }

  readonly open = async (request: StreamRequest, signal: AbortSignal): Promise<AgentStream> => {
    const session = await this.#awaitSession(signal);
    signal.throwIfAborted();
    const stream = session.open(request);
    const close = (): void => stream.close(signal.reason);
    signal.addEventListener("abort", close, { once: true });
    const forget = (): void => signal.removeEventListener("abort", close);
    stream.result.then(forget, forget);
    return stream;
  };

  /** Returns the words of the answer. @throws the errors of `GuestChannel` */
  async ask(words: readonly string[], timeoutMs: number, signal?: AbortSignal): Promise<readonly string[]> {
    const done = new AbortController();
    try {
      const answered = this.open({ kind: "request", words }, done.signal).then((stream) => stream.result);
      const answer = await atMost(this.#options.clock, timeoutMs, unlessAborted(answered, signal));
      if (answer === undefined) throw this.#explainSilence();
      return answer;
    } finally {
      done.abort(NOT_NEEDED);
    }
  }

  async freezeFileSystems(timeoutMs: number, signal: AbortSignal): Promise<FrozenFileSystems> {
    // Callers go on without a freeze, so they should not wait for an agent that has not started.
    if (!this.#hasAnswered) throw this.#explainSilence();
    const words = ["freeze-file-systems", String(Math.ceil(timeoutMs))];
    const stream = await this.open({ kind: "process", words, subjects: { freeze: "cannot freeze them" } }, signal);
    await stream.started;
    return {
      thaw: async () => {
        stream.input.end();
        return (await atMost(this.#options.clock, THAW_TIMEOUT_MS, succeeds(requireSuccess(stream, "it")))) ?? false;
      },
    };
  }

  async #awaitSession(signal: AbortSignal): Promise<AgentSession> {
    if (this.port?.session === undefined) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timeoutMs = this.#hasAgent() ? SESSION_TIMEOUT_MS : UNEXPECTED_SESSION_TIMEOUT_MS;
      this.#waiting.add(resolve);
      await atMost(this.#options.clock, timeoutMs, unlessAborted(promise, signal)).finally(() =>
        this.#waiting.delete(resolve),
      );
    }
    const session = this.port?.session;
    if (session === undefined) throw this.#explainSilence();
    return session;
  }

  #hasAgent(): boolean {
    return this.#options.isExpected || this.#hasAnswered;
  }

  #explainSilence(): BlixardError {
    return this.#hasAgent() ? unavailable("the guest's agent does not answer") : withoutAgent();
  }
}
