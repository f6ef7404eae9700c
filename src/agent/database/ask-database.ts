/** Asks a database one question, through its guest's agent. Nothing that the guest prints is logged or kept unmasked. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { withDeadline } from "#base/waiting.ts";
import type { GuestChannel } from "#runtime/guest-channel.ts";
import { commandOf, EXIT_ABSENT, inputOf, type Login, type Question } from "./questions.ts";
import { type Answer, readRedisAnswer, readSqlAnswer } from "./read-answer.ts";

/**
 * - `full`: The server has no connection left.
 * - `absent`: This way does not lead to a server, so no server has noticed the attempt.
 * - `refused`: The server does not accept the credentials.
 * - `unavailable`: The server or the guest's agent does not answer now.
 * - `failed`: The client has printed something else.
 */
type Failure = "full" | "absent" | "refused" | "unavailable" | "failed";

/** `timeMs` is the Unix time at which the answer began to arrive. */
export type Result =
  | { readonly kind: "answered"; readonly answer: Answer; readonly timeMs: number }
  | { readonly kind: Failure };

/** A busy guest without KVM needs seconds to start a client. */
export const QUESTION_TIMEOUT_MS = 15_000;
export const MAXIMUM_ANSWER_BYTES = 512 * 1024;
const MAXIMUM_ERROR_BYTES = 4096;

const failurePatterns: readonly (readonly [Failure, RegExp])[] = [
  ["full", /too many (?:clients|connections)|remaining connection slots|max number of clients/i],
  [
    "refused",
    /authentication failed|does not exist|no pg_hba|no password|permi\w+ (?:to|denied)|Access denied|NOAUTH|NOPERM/,
  ],
  ["absent", /No such file or directory|ERROR 2002 .*\(2\)/],
  ["unavailable", /the database system is|Connection refused|timeout|ERROR 20(?:02|03|13)|LOADING|BUSY/],
];

/** @throws only the reason of `stopped`, and bugs */
export function askDatabase(
  guest: Pick<GuestChannel, "run">,
  { question, login }: { readonly question: Question; readonly login: Login },
  clock: Clock,
  stopped: AbortSignal,
): Promise<Result> {
  return withDeadline(clock, QUESTION_TIMEOUT_MS, stopped, async (signal): Promise<Result> => {
    const [output, errors] = [new LimitedBuffer(MAXIMUM_ANSWER_BYTES), new LimitedBuffer(MAXIMUM_ERROR_BYTES)];
    let timeMs: number | undefined;
    try {
      using client = await guest.run(commandOf(question, login), signal);
      const flooded = Promise.withResolvers<undefined>();
      let bytes = 0;
      const keepIn = (buffer: LimitedBuffer) => (chunk: Buffer) => {
        buffer.add(chunk);
        if ((bytes += chunk.length) > MAXIMUM_ANSWER_BYTES) flooded.resolve(undefined);
      };
      client.stdout.on("data", keepIn(output)).once("data", () => (timeMs = clock.now()));
      client.stderr.on("data", keepIn(errors));
      client.stdin.end(inputOf(question));
      const exit = await Promise.race([client.exit, flooded.promise]);
      if (exit?.kind === "exited" && exit.code === EXIT_ABSENT) return { kind: "absent" };
    } catch (error) {
      stopped.throwIfAborted();
      if (signal.aborted) return { kind: "unavailable" };
      if (!(error instanceof BlixardError)) throw error;
      const isLasting = error.code === "GUEST_AGENT_MISSING" || error.code === "GUEST_REQUEST_FAILED";
      return { kind: isLasting ? "absent" : "unavailable" };
    }
    const { dialect } = question;
    const text = output.bytes.toString("latin1");
    const answer = dialect === "redis" ? readRedisAnswer(text) : readSqlAnswer(dialect, text);
    if (answer !== undefined) return { kind: "answered", answer, timeMs: timeMs ?? clock.now() };
    // The client of Redis prints the server's errors as replies.
    const complaint = errors.bytes.toString("latin1") + text.slice(0, MAXIMUM_ERROR_BYTES);
    return { kind: failurePatterns.find(([, pattern]) => pattern.test(complaint))?.[0] ?? "failed" };
  });
}
