// A client of the demo's service, who counts the requests that fail.

import { get } from "node:http";
import { text } from "node:stream/consumers";

export interface Visits {
  readonly total: number;
  readonly failed: number;
}

const INTERVAL_MS = 500;
const TIMEOUT_MS = 5_000;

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

/** Requests begin at a fixed rate, also while earlier ones wait. */
export async function visitDuring<T>(url: string, work: () => Promise<T>): Promise<readonly [T, Visits]> {
  const requests: Promise<readonly string[]>[] = [];
  const timer = setInterval(() => requests.push(visit(url)), INTERVAL_MS);
  const result = await work().finally(() => clearInterval(timer));
  const answers = await Promise.all(requests);
  return [result, { total: answers.length, failed: answers.filter((names) => names.length === 0).length }];
}
