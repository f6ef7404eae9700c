/**
 * The clients of `failover.ts`, as a program for the namespace of the LAN. One commits rows in PostgreSQL over a single
 * connection and has no timeout, like most drivers. Others request a page. It prints each outcome as a line of JSON.
 */
import { once } from "node:events";
import { get } from "node:http";
import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";

export interface ClientPlan {
  /** Both services are reached through these nodes; the database through the first. */
  readonly addresses: readonly string[];
  readonly databasePort: number;
  readonly host: string;
}

export interface Outcome {
  readonly kind: "committed" | "disconnected" | "served" | "failed";
  readonly startTimeMs: number;
  readonly endTimeMs: number;
}

const COMMIT_PAUSE_MS = 100;
const REQUEST_INTERVAL_MS = 250;
const REQUEST_TIMEOUT_MS = 10_000;
const STARTUP = "\0\x03\0\0user\0postgres\0\0";
const INSERT = "insert into commits default values\0";
/** The server ends each answer with this message. Source: PostgreSQL's protocol, ReadyForQuery. */
const READY = "Z\0\0\0\x05I";

function report(kind: Outcome["kind"], startTimeMs: number): void {
  console.log(JSON.stringify({ kind, startTimeMs, endTimeMs: Date.now() } satisfies Outcome));
}

function frame(type: string, body: string): Buffer {
  const message = Buffer.from(`${type}\0\0\0\0${body}`, "latin1");
  message.writeUInt32BE(message.length - type.length, type.length);
  return message;
}

async function commitUntilDisconnected(host: string, port: number): Promise<void> {
  const socket = connect({ host, port, noDelay: true }).setEncoding("latin1");
  socket.write(frame("", STARTUP));
  let [answer, startTimeMs] = ["", Date.now()];
  for await (const text of socket as AsyncIterable<string>) {
    answer += text;
    if (!answer.endsWith(READY)) continue;
    if (answer.includes("INSERT 0 1")) report("committed", startTimeMs);
    await delay(COMMIT_PAUSE_MS);
    [answer, startTimeMs] = ["", Date.now()];
    socket.write(frame("Q", INSERT));
  }
}

async function keepCommitting({ addresses: [host = ""], databasePort }: ClientPlan): Promise<never> {
  for (;;) {
    const startTimeMs = Date.now();
    await commitUntilDisconnected(host, databasePort).catch(() => undefined);
    report("disconnected", startTimeMs);
    await delay(COMMIT_PAUSE_MS);
  }
}

function requestPage(address: string, host: string): void {
  const startTimeMs = Date.now();
  const options = { host: address, headers: { host }, agent: false, signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) };
  new Promise<boolean>((resolve, reject) => {
    get(options, (response) => {
      resolve(once(response.resume(), "end").then(() => response.statusCode === 200));
    }).on("error", reject);
  }).then(
    (isServed) => report(isServed ? "served" : "failed", startTimeMs),
    () => report("failed", startTimeMs),
  );
}

const plan = JSON.parse(process.argv[2] ?? "") as ClientPlan;
process.stdin.resume().once("end", () => process.exit());
for (const address of plan.addresses) setInterval(requestPage, REQUEST_INTERVAL_MS, address, plan.host);
await keepCommitting(plan);
