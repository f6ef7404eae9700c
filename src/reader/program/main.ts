/**
 * Entry point of the reader, which runs in the jail, without a network. It takes commands on stdin, reads the pipes of the
 * captures, and reports on stdout. It ends with its stdin.
 *
 * A project that has used its share of the processor is not read for a moment. Its pipes and rings fill up, and the
 * kernel then drops the copies of its packets.
 */
import { constants, openSync, writeSync } from "node:fs";
import { Socket } from "node:net";
import { createInterface } from "node:readline";
import { unlessThrown } from "#base/errors.ts";
import { BLOCK_TIMEOUT_MS, createBlockReader } from "../capture/packet-ring.ts";
import type { Command, NetworkSettings } from "../messages.ts";
import { createNodeReader, type NetworkReader } from "./node-reader.ts";
import { COUNT_INTERVAL_MS, createCpuShares } from "./pace.ts";

interface Pipe {
  readonly network: NetworkReader;
  readonly project: string;
  readonly socket: Socket;
  /** Something has arrived since the last tick, so more may be waiting. */
  isBusy: boolean;
}

const TICK_MS = 250;
/** The daemon logs each line that it gets here. */
const BUGS_DESCRIPTOR = 3;
const MAXIMUM_ERRORS = 20;

const pipes = new Map<string, Pipe>();
const shares = createCpuShares(() => performance.now(), cpuMs);
let errorCount = 0;
let countedUntilMs = Date.now();

const reader = createNodeReader({
  report: (report) => void process.stdout.write(`${JSON.stringify(report)}\n`),
  onError(error) {
    // The message of an error could quote the traffic.
    const place =
      error instanceof Error ? `${error.name}${/\n +at .*/.exec(error.stack ?? "")?.[0].slice(4)}` : "an error";
    if (++errorCount <= MAXIMUM_ERRORS) writeSync(BUGS_DESCRIPTOR, `${place}\n`);
  },
});

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

function openPipe(path: string, project: string, network: NetworkReader): void {
  // The capture may have ended meanwhile. The daemon then sends other settings.
  const fd = unlessThrown(() => openSync(path, constants.O_RDONLY | constants.O_NONBLOCK));
  if (fd === undefined) return;
  const blocks = createBlockReader(network);

  function onRead(bytes: number): boolean {
    pipe.isBusy = true;
    shares.charge(project, () => blocks.filled(bytes));
    const waitMs = shares.waitMs(project);
    if (waitMs > 0) setTimeout(() => socket.resume(), waitMs);
    return waitMs === 0;
  }

  const socket = new Socket({ fd, writable: false, onread: { buffer: () => blocks.room(), callback: onRead } });
  const pipe = { network, project, socket: socket.resume(), isBusy: false };
  pipes.set(path, pipe);
}

function apply(networks: readonly NetworkSettings[]): void {
  reader.apply(networks, Date.now());
  for (const [path, { socket }] of pipes) {
    if (networks.some(({ pipePath }) => pipePath === path)) continue;
    socket.destroy();
    pipes.delete(path);
  }
  shares.keepOnly(new Set(networks.map(({ project }) => project)));
  for (const { id, project, pipePath } of networks) {
    const network = reader.networkOf(id);
    if (pipePath !== undefined && network !== undefined && !pipes.has(pipePath)) openPipe(pipePath, project, network);
  }
}

function tick(): void {
  const nowMs = Date.now();
  for (const pipe of pipes.values()) {
    const isBehind = pipe.isBusy || shares.waitMs(pipe.project) > 0;
    pipe.network.advance(isBehind ? pipe.network.latestMs : nowMs - 2 * BLOCK_TIMEOUT_MS);
    pipe.isBusy = false;
  }
  if (Math.floor(nowMs / COUNT_INTERVAL_MS) === Math.floor(countedUntilMs / COUNT_INTERVAL_MS)) return;
  reader.reportCounts(nowMs - COUNT_INTERVAL_MS / 2);
  countedUntilMs = nowMs;
}

// After a time without the processor, the pipes must be read before silence counts.
setInterval(() => setImmediate(tick), TICK_MS);
for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line) as Command;
  if (command.kind === "networks") apply(command.networks);
  else reader.claim(command.vmIds, command.claim, Date.now());
}
reader.apply([], Date.now());
reader.reportCounts(Date.now());
process.stdout.end(() => process.exit(0));
