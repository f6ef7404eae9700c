/**
 * Asks the host's name servers in their order. Asking all at once would be faster, but a public server would then deny
 * the names that only the first one knows.
 */
import type { Clock } from "#base/clock.ts";
import { atMost } from "#base/waiting.ts";
import { isFinalAnswer, ROOT_QUESTION, writeDnsQuery } from "./dns-message.ts";
import { askWithinTime, type Exchange } from "./dns-transport.ts";

/** The third server is asked before a guest gives up. */
const PATIENCE_MS = 1_500;
const AVOID_MS = 30_000;

/** Its result returns the first final answer, or else a refusal or failure, or undefined if no server has answered. */
export function createFailover(clock: Clock, nameServers: () => readonly string[]) {
  /** Servers that were slow are asked last until these times, or until they answer a probe. */
  const avoided = new Map<string, number>();
  const probed = new Set<string>();

  /** Without this, a guest could ask for a slow name, and so keep all others from the first server. */
  function probe(server: string, exchange: Exchange): void {
    if (probed.has(server)) return;
    probed.add(server);
    const finish = (answer?: Buffer): void => {
      probed.delete(server);
      if (answer !== undefined) avoided.delete(server);
    };
    askWithinTime(clock, (signal) => exchange(writeDnsQuery(ROOT_QUESTION), server, signal)).then(finish, () =>
      finish(),
    );
  }

  return async (query: Buffer, exchange: Exchange, signal: AbortSignal): Promise<Buffer | undefined> => {
    for (const [server, untilMs] of avoided) {
      if (clock.monotonicMs() < untilMs) probe(server, exchange);
      else avoided.delete(server);
    }
    const final = Promise.withResolvers<Buffer>();
    const attempts: Promise<"failed" | Buffer>[] = [];
    let refusal: Buffer | undefined;

    async function attempt(server: string): Promise<"failed" | Buffer> {
      const answer = await exchange(query, server, signal).catch(() => undefined);
      if (answer === undefined || !isFinalAnswer(answer)) {
        refusal ??= answer;
        return "failed";
      }
      final.resolve(answer);
      return answer;
    }

    for (const server of nameServers().toSorted((one, other) => +avoided.has(one) - +avoided.has(other))) {
      if (signal.aborted) return undefined;
      const own = attempt(server);
      attempts.push(own);
      const result = await atMost(clock, PATIENCE_MS, Promise.race([final.promise, own]));
      if (result === "failed") continue;
      if (result !== undefined) return result;
      avoided.set(server, clock.monotonicMs() + AVOID_MS);
      probe(server, exchange);
    }
    return Promise.race([final.promise, Promise.all(attempts).then(() => refusal)]);
  };
}
