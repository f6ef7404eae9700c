// A client of the demo's service, who counts the requests that fail.

import { get } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";

export interface Visits {
  readonly total: number;
  readonly failed: number;
  /** Of those that were answered. */
  readonly slowestMs: number;
}

const INTERVAL_MS = 200;
const HANGS_AFTER_MS = 4_000;
/** The route's own timeout is 60 s, so the route decides whether a request fails. */
const TIMEOUT_MS = 70_000;

/** The names of the VMs that had a part in the answer. Empty: the request has failed. */
export async function visit(url: string): Promise<readonly string[]> {
  // Each request has its own connection, so that the service chooses a VM for each.
  const page = new Promise<string>((resolve, reject) => {
    const options = { agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) };
    get(url, options, (response) =>
      resolve(response.statusCode === 200 ? text(response) : text(response).then(() => "")),
    ).on("error", reject);
  });
  const names = (await page.catch(() => "")).match(/(?<=<h1>)[\w-]+/g) ?? [];
  return names.length === 2 ? names : [];
}

/** @throws Error if a request has failed */
export function requireNoFailure({ failed, total }: Visits, when: string): void {
  if (failed > 0) throw new Error(`${failed} of ${total} requests failed ${when}, but none should have`);
}

/**
 * One request at a time, because emulated guests on a busy machine would never catch up with more. Only a request that
 * hangs does not hold up the next: a machine that dies leaves those that it has accepted without an answer.
 */
export async function visitDuring<T>(url: string, work: () => Promise<T>): Promise<readonly [T, Visits]> {
  const ended = new AbortController();
  const visits: Promise<number | undefined>[] = [];
  async function timeVisitMs(): Promise<number | undefined> {
    const startMs = performance.now();
    return (await visit(url)).length === 0 ? undefined : performance.now() - startMs;
  }
  async function keepVisiting(): Promise<void> {
    while (!ended.signal.aborted) {
      visits.push(timeVisitMs());
      await Promise.race([visits.at(-1), delay(HANGS_AFTER_MS, undefined, { ref: false })]);
      await delay(INTERVAL_MS);
    }
  }
  const [result] = await Promise.all([work().finally(() => ended.abort()), keepVisiting()]);
  const answeredMs = (await Promise.all(visits)).filter((timeMs) => timeMs !== undefined);
  const failed = visits.length - answeredMs.length;
  return [result, { total: visits.length, failed, slowestMs: Math.max(0, ...answeredMs) }];
}
