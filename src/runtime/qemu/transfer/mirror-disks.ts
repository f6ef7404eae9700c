/**
 * Copies the disks of a guest to another host while it runs, and keeps them equal by QEMU's mirror (copy-server.ts is
 * the other half).
 *
 *   begin ─► QEMU copies everything; the guest's writes go to both hosts ─► complete ─► end: the guest writes here alone
 *
 * The jobs belong to QEMU, so they outlive this daemon. While it is away, writes of the guest wait.
 */
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { atMost, NOT_NEEDED, pause, succeeds, unlessAborted } from "#base/waiting.ts";
import type { ConnectChannel, MachineDiskCopy } from "../../runtime.ts";
import { type CopyRelay, copySocket, openCopyRelay } from "./copy-relay.ts";
import type { GuestPlace } from "../monitor/qemu-socket.ts";
import type { Execute } from "../monitor/qmp-client.ts";
import { syncModeOf } from "./block-jobs.ts";
import { copiedDiskNode, diskNode } from "../plan/qemu-arguments.ts";
import { type QmpReply, query } from "../monitor/qmp-query.ts";

export interface DiskMirrorOptions {
  readonly place: GuestPlace;
  readonly execute: Execute;
  readonly diskCount: number;
  readonly clock: Clock;
  /** Aborted when the guest has ended, or when the daemon stops. */
  readonly lifetime: AbortSignal;
}

type CopyJob = QmpReply<"query-jobs">[number];

/** Job and block node of one disk. */
const copyNode = (index: number, epoch: number): string => `copy${index}-${epoch}`;
/** Only the copy with this epoch accepts the connection. */
export const copyExport = (index: number, epoch: number): string => `${diskNode(index)}-${epoch}`;

const POLL_MS = 200;
const KEEP_POLL_MS = 1_000;
const END_POLL_MS = 5;
/** A daemon of the other host needs a few seconds to restart. */
const MAXIMUM_WAIT_MS = 20_000;
/** The other host may first have to download the image. */
const PREPARATION_MS = 30 * 60_000;
/** Never: after that, QEMU would continue without the copy although others rely on it. */
const RECONNECT_SECONDS = 2 ** 31 - 1;

export function createDiskMirror({ place, execute, diskCount, clock, lifetime }: DiskMirrorOptions): MachineDiskCopy {
  let relay: CopyRelay | undefined;
  let currentEpoch = 0;

  async function closeRelay(): Promise<void> {
    const closing = relay;
    relay = undefined;
    await closing?.[Symbol.asyncDispose]();
  }
  lifetime.addEventListener("abort", () => void closeRelay(), { once: true });

  /** The monitor may be away for a moment, above all after a restart of the daemon. */
  async function jobs(): Promise<readonly CopyJob[]> {
    const untilMs = clock.monotonicMs() + MAXIMUM_WAIT_MS;
    for (;;) {
      try {
        const all = await query(execute, "query-jobs");
        return all.filter(({ id }) => /^copy\d+-\d+$/.test(id));
      } catch (error) {
        if (lifetime.aborted || clock.monotonicMs() > untilMs) throw error;
      }
      await pause(clock, POLL_MS, lifetime);
    }
  }

  /** @returns whether all data is there. @throws if QEMU has ended the copy */
  async function check(): Promise<boolean> {
    const own = (await jobs()).filter(({ id }) => id.endsWith(`-${currentEpoch}`));
    const broken = own.find(({ status }) => status === "concluded" || status === "aborting");
    if (broken !== undefined || own.length < diskCount) {
      throw new BlixardError("HYPERVISOR_FAILED", `a disk could not be copied: ${broken?.error ?? "the copy ended"}`);
    }
    return own.every(({ status }) => status === "ready");
  }

  /** Rejects when a write has waited too long, whatever `work` waits for: the other host, or a monitor that is blocked. */
  async function limitWaits<T>(signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const over = new AbortController();
    const either = AbortSignal.any([signal, over.signal]);
    async function watch(): Promise<void> {
      while (await pause(clock, POLL_MS, either)) {
        if ((relay?.waitingMs ?? 0) < MAXIMUM_WAIT_MS) continue;
        const message = `writes were not confirmed within ${MAXIMUM_WAIT_MS / 1000} s`;
        over.abort(new BlixardError("NODE_UNREACHABLE", message));
      }
    }
    void watch();
    try {
      return await unlessAborted(work(either), either);
    } finally {
      over.abort(NOT_NEEDED);
    }
  }

  async function addDisk(index: number, epoch: number, signal: AbortSignal): Promise<void> {
    const [device, target] = [diskNode(index), copyNode(index, epoch)];
    // An earlier daemon may have stopped between the two commands.
    await succeeds(execute("blockdev-del", { "node-name": target }));
    await execute("blockdev-add", {
      driver: "nbd",
      "node-name": target,
      server: { type: "unix", path: copySocket(index + 1) },
      export: copyExport(index, epoch),
      "reconnect-delay": RECONNECT_SECONDS,
      discard: "unmap",
    });
    const sync = await syncModeOf(index, place);
    // `end` may have looked for jobs already.
    if (signal.aborted) return void (await execute("blockdev-del", { "node-name": target }));
    await execute("blockdev-mirror", {
      "job-id": target,
      device,
      target,
      sync,
      "filter-node-name": copiedDiskNode(index),
      "copy-mode": "write-blocking",
      "on-target-error": "report",
      "auto-dismiss": false,
    });
  }

  async function untilGone(id: string): Promise<void> {
    const untilMs = clock.monotonicMs() + MAXIMUM_WAIT_MS;
    while ((await jobs()).some((job) => job.id === id)) {
      await succeeds(execute("job-dismiss", { id }));
      if (clock.monotonicMs() > untilMs) throw new BlixardError("HYPERVISOR_UNRESPONSIVE", "the copy does not end");
      await pause(clock, END_POLL_MS);
    }
  }

  async function end(): Promise<void> {
    await closeRelay();
    for (const { id } of await jobs()) {
      // In this order: otherwise, QEMU's monitor can hang.
      await succeeds(execute("yank", { instances: [{ type: "block-node", "node-name": id }] }));
      await succeeds(execute("block-job-cancel", { device: id, force: true }));
      await untilGone(id);
      await succeeds(execute("blockdev-del", { "node-name": id }));
    }
  }

  return {
    async begin(epoch, connect, signal) {
      currentEpoch = epoch;
      const known = (await jobs()).filter(({ id }) => id.endsWith(`-${epoch}`)).map(({ id }) => id);
      if (known.length === 0) await end();
      await closeRelay();
      relay = await openCopyRelay({ ...place, diskCount, connect, clock });
      if (lifetime.aborted) await closeRelay();
      await limitWaits(signal, async (either) => {
        for (let index = 0; index < diskCount; index++) {
          if (known.includes(copyNode(index, epoch))) continue;
          // QEMU's monitor waits for the other host.
          await awaitServer(connect, index + 1, clock, either);
          await addDisk(index, epoch, either);
        }
        while (!(await check())) {
          either.throwIfAborted();
          await pause(clock, POLL_MS, either);
        }
      });
    },
    keep: (signal) =>
      limitWaits(signal, async (either) => {
        for (;;) {
          either.throwIfAborted();
          await check();
          await pause(clock, KEEP_POLL_MS, either);
        }
      }),
    end,
  };
}

/** Resolves when the other host serves this disk. */
async function awaitServer(connect: ConnectChannel, channel: number, clock: Clock, signal: AbortSignal): Promise<void> {
  const untilMs = clock.monotonicMs() + PREPARATION_MS;
  while (clock.monotonicMs() < untilMs) {
    signal.throwIfAborted();
    const connection = await connect(channel).catch(() => undefined);
    const isServed = connection !== undefined && (await atMost(clock, MAXIMUM_WAIT_MS, hasGreeted(connection)));
    connection?.destroy();
    if (isServed === true) return;
    await pause(clock, POLL_MS, signal);
  }
  throw new BlixardError("NODE_UNREACHABLE", "the other node does not accept the copy");
}

function hasGreeted(connection: Duplex): Promise<boolean> {
  return new Promise((resolve) => {
    connection.once("data", () => resolve(true)).once("close", () => resolve(false));
    connection.on("error", () => undefined).resume();
  });
}
