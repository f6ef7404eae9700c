// A client of the demo's service, who counts the requests that fail.

import { get } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";

export interface Visits {
  readonly total: number;
  readonly failed: number;
  readonly slowestMs: number;
}

const INTERVAL_MS = 200;
const TIMEOUT_MS = 15_000;

/** The names of the VMs that had a part in the answer. Empty: the request has failed. */
export async function visit(url: string): Promise<readonly string[]> {
  // Each request has its own connection, so that the service chooses a VM for each.
  const page = new Promise<string>((resolve, reject) => {
    const options = { agent: false, signal: AbortSignal.timeout(TIMEOUT_MS) };
    get(url, options, (response) => resolve(text(response))).on("error", reject);
  });
  const names = (await page.catch(() => "")).match(/(?<=<h1>)[\w-]+/g) ?? [];
  return names.length === 2 ? names : [];
}

/** One request at a time, because emulated guests on a busy machine would never catch up with more. */
export async function visitDuring<T>(url: string, work: () => Promise<T>): Promise<readonly [T, Visits]> {
  const visits = { total: 0, failed: 0, slowestMs: 0 };
  const ended = new AbortController();
  async function keepVisiting(): Promise<void> {
    while (!ended.signal.aborted) {
      const startMs = performance.now();
      if ((await visit(url)).length === 0) visits.failed++;
      visits.slowestMs = Math.max(visits.slowestMs, performance.now() - startMs);
      visits.total++;
      await delay(INTERVAL_MS);
    }
  }
  const [result] = await Promise.all([work().finally(() => ended.abort()), keepVisiting()]);
  return [result, visits];
}
