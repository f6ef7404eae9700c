/**
 * Decides when one database is asked, and remembers its answers for a short time.
 *
 * The traffic says when a question is worth its cost: at once if a call has been open for a second, and otherwise twice
 * a minute. Without traffic, nothing can change, so an idle database is not asked at all. One question runs at a time.
 *
 * A server logs every login that it refuses. So each way to log in is refused at most once, and then the watch gives up.
 */
import type { Clock } from "#base/clock.ts";
import { backoffMs } from "#base/waiting.ts";
import type { DatabaseNotice, SeenSession } from "#model/calls/held-locks.ts";
import type { GuestChannel } from "#runtime/guest-channel.ts";
import { askDatabase, type Result } from "./ask-database.ts";
import { findBusyServer, findSightings, isSightingOf, type Sighting, type SlowCall } from "./explain-waits.ts";
import type { Dialect, Login } from "./questions.ts";
import type { Answer } from "./read-answer.ts";

export interface WatchOptions {
  readonly guest: Pick<GuestChannel, "run">;
  readonly dialect: Dialect;
  readonly port: number;
  readonly logins: readonly Login[];
  readonly clock: Clock;
  readonly stopped: AbortSignal;
  readonly onResult: (kind: Result["kind"]) => void;
  /** No way is left. @param wasRefused false if the VM has no client for this database */
  readonly onGiveUp: (wasRefused: boolean) => void;
}

export type Connections = Pick<Answer, "used" | "limit" | "clients">;

/** So often, a database with traffic says how full its connections are. */
export const COUNT_INTERVAL_MS = 30_000;
/** With this pause between two questions, every wait of five seconds meets one. */
const LEAST_PAUSE_MS = 2000;
const NEARLY_FULL_SHARE = 0.9;
/** A question takes a connection, so it must not compete with the application for the last ones. */
const SPARE_CONNECTIONS = 2;
const UNAVAILABLE_BACKOFF = { initialMs: 4000, maximumMs: 60_000 };
/** A server that speaks another language refuses a login with an unknown message. */
const TOLERATED_FAILURES = 3;
/** Spans are recorded some seconds after their calls have ended. */
const SIGHTING_LIFE_MS = 2 * COUNT_INTERVAL_MS;
const MAXIMUM_SIGHTINGS = 1024;

export class DatabaseWatch {
  /** Undefined: the database has not said. The limit is 0 if it has only ever refused the question for being full. */
  connections: Connections | undefined;
  /** The traffic has lately shown these. */
  seen: readonly SeenSession[] = [];
  readonly #options: WatchOptions;
  #logins: readonly Login[];
  #wasRefused = false;
  #workingLogin: Login | undefined;
  #failures = 0;
  #question: Promise<void> | undefined;
  /** These three are monotonic. */
  #countedAtMs = -Infinity;
  #sessionsAtMs = -Infinity;
  #pauseEndMs = -Infinity;
  #sightings: readonly Sighting[] = [];
  #lastAnswer: Extract<Result, { kind: "answered" }> | undefined;

  constructor(options: WatchOptions) {
    this.#options = options;
    this.#logins = options.logins;
  }

  get isNearlyFull(): boolean {
    return this.connections !== undefined && this.connections.used >= NEARLY_FULL_SHARE * this.connections.limit;
  }

  /** Returns the question, if one is due. */
  follow({ waitedMs, sessions }: Pick<DatabaseNotice, "waitedMs" | "sessions">): Promise<void> | undefined {
    const nowMs = this.#options.clock.monotonicMs();
    this.seen = sessions ?? this.seen;
    if (this.#question !== undefined || this.#logins.length === 0 || nowMs < this.#pauseEndMs) return undefined;
    // A long statement may begin to wait later. So it is looked at again, each time when its age has doubled.
    const wantsSessions =
      waitedMs !== undefined && nowMs - this.#sessionsAtMs >= Math.min(waitedMs / 2, COUNT_INTERVAL_MS);
    if (!wantsSessions && nowMs - this.#countedAtMs < COUNT_INTERVAL_MS) return undefined;
    this.#countedAtMs = nowMs;
    if (wantsSessions) this.#sessionsAtMs = nowMs;
    this.#question = this.#ask(wantsSessions).finally(() => (this.#question = undefined));
    return this.#question;
  }

  /** Returns what the database has said about the call. Redis says it only when the call has ended. */
  async explain(call: SlowCall): Promise<Pick<Sighting, "statement" | "wait"> | undefined> {
    await this.#question;
    const busy = this.#lastAnswer && findBusyServer(this.#lastAnswer.answer, this.#lastAnswer.timeMs, call);
    if (busy !== undefined) return { statement: undefined, wait: busy };
    const own = this.#sightings.filter((each) => isSightingOf(each, call));
    return own.find(({ wait }) => wait?.holder !== undefined) ?? own.find(({ wait }) => wait !== undefined) ?? own[0];
  }

  async #ask(wantsSessions: boolean): Promise<void> {
    const { guest, dialect, port, clock, stopped, onResult, onGiveUp } = this.#options;
    for (let [login] = this.#logins; login !== undefined; [login] = this.#logins) {
      const question = { dialect, port, wantsSessions };
      const askedTimeMs = clock.now();
      const result = await askDatabase(guest, { question, login }, clock, stopped);
      onResult(result.kind);
      const isUseless = result.kind === "failed" && this.#failures >= TOLERATED_FAILURES;
      // The socket, or the whole program, is gone for a moment while the server restarts.
      const leadsNowhere = result.kind === "absent" && login !== this.#workingLogin;
      if (result.kind === "answered") this.#workingLogin = login;
      if (!leadsNowhere && result.kind !== "refused" && !isUseless) {
        this.#pauseEndMs = clock.monotonicMs() + this.#take(result, askedTimeMs, wantsSessions);
        return;
      }
      this.#wasRefused ||= result.kind !== "absent";
      [this.#logins, this.#failures] = [this.#logins.slice(1), 0];
    }
    this.connections = undefined;
    onGiveUp(this.#wasRefused);
  }

  /** Returns the pause before the next question. */
  #take(result: Result, askedTimeMs: number, hasSessions: boolean): number {
    if (result.kind === "full") {
      const { limit = 0, clients = [] } = this.connections ?? {};
      this.connections = { used: limit, limit, clients };
      return COUNT_INTERVAL_MS;
    }
    if (result.kind !== "answered") {
      this.connections = undefined;
      return backoffMs(this.#failures++, UNAVAILABLE_BACKOFF);
    }
    const { used, limit, clients } = result.answer;
    this.#failures = 0;
    this.connections = { used, limit, clients };
    if (hasSessions) {
      const found = findSightings(result.answer, this.seen, { askedTimeMs, answeredTimeMs: result.timeMs });
      const recent = this.#sightings.filter(({ answeredTimeMs }) => result.timeMs - answeredTimeMs < SIGHTING_LIFE_MS);
      this.#sightings = [...found, ...recent].slice(0, MAXIMUM_SIGHTINGS);
      this.#lastAnswer = { ...result, answer: { ...result.answer, sessions: [] } };
    }
    return limit - used <= SPARE_CONNECTIONS ? COUNT_INTERVAL_MS : hasSessions ? LEAST_PAUSE_MS : 0;
  }
}
