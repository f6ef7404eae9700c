/**
 * Shares the node's time among the calls that carry the bytes of guests: commands, files, SSH, consoles and logs.
 *
 *   a message ─► within the call's own small rate? ─► no: do others need the node? ─► yes: wait for the project's rate
 *
 * A fixed rate would slow down every copy of a large file, also on an idle node.
 */
import type { DescMethod } from "@bufbuild/protobuf";
import type { Clock } from "#base/clock.ts";
import { createTokenBucket, type TokenBucket } from "#base/token-bucket.ts";
import { pause } from "#base/waiting.ts";
import { NodeGuestService } from "#gen/api/blixard/node/v1/guest_pb.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";

/** Call it for each message. If there is a result, wait for it before the next one. */
export type Pace = (bytes: number) => Promise<unknown> | undefined;

export interface GuestTraffic {
  /** A user's call has begun, so floods give way for a moment. */
  noteCall(): void;
  /** @param holderOf the project of the call, which is known after its first message */
  open(holderOf: () => string, signal: AbortSignal): Pace;
}

const KIBIBYTE = 1024;

export const guestTrafficLimits = {
  /** All floods of one project share this rate while others need the node. */
  projectBytesPerSecond: 16 * KIBIBYTE ** 2,
  /** A call below this rate never waits, so typing and short commands stay quick beside a flood of their own project. */
  callBytesPerSecond: 256 * KIBIBYTE,
  /** A message costs time, however few bytes it has. */
  leastMessageBytes: 4 * KIBIBYTE,
  /** Others count as needing the node for this long after their last sign. */
  contentionMs: 1_000,
} as const;

const guestMethods: ReadonlySet<DescMethod> = new Set([
  ...GuestService.methods,
  ...NodeGuestService.methods,
  ...[VmService.method.readVmLog, VmService.method.attachVmConsole, VmService.method.connectVmSsh],
  ...[MachineService.method.readLog, MachineService.method.openConsole, MachineService.method.openSsh],
]);

export function carriesGuestTraffic(method: DescMethod | undefined): boolean {
  return method !== undefined && guestMethods.has(method);
}

export function createGuestTraffic(clock: Clock): GuestTraffic {
  const { projectBytesPerSecond, callBytesPerSecond, leastMessageBytes, contentionMs } = guestTrafficLimits;
  const nowMs = (): number => clock.monotonicMs();
  /** Only projects and users that administrators have created, so this stays small. */
  const rates = new Map<string, TokenBucket>();
  /** The last sign that somebody needs the node. */
  let lastSign = { timeMs: Number.NEGATIVE_INFINITY };
  let lastFlood = { holder: "", timeMs: Number.NEGATIVE_INFINITY };
  const noteSign = (): void => void (lastSign = { timeMs: nowMs() });
  const isRecent = ({ timeMs }: { readonly timeMs: number }): boolean => nowMs() < timeMs + contentionMs;

  function waitMsOf(holder: string, cost: number): number {
    const rate = rates.getOrInsertComputed(holder, () =>
      createTokenBucket(projectBytesPerSecond / 16, projectBytesPerSecond, nowMs),
    );
    rate.charge(cost);
    return rate.waitMs();
  }

  return {
    noteCall: noteSign,
    open(holderOf, signal) {
      const own = createTokenBucket(callBytesPerSecond, callBytesPerSecond, nowMs);
      /** Signs from before the flood do not count, because they may be those of this call. */
      let flood: { readonly signBefore: object; timeMs: number } | undefined;
      return (bytes) => {
        const cost = Math.max(bytes, leastMessageBytes);
        if (flood === undefined || !isRecent(flood)) {
          noteSign();
          own.charge(cost);
          if (own.waitMs() === 0) return undefined;
          flood = { signBefore: lastSign, timeMs: 0 };
        }
        const holder = holderOf();
        if (lastFlood.holder !== holder && isRecent(lastFlood)) noteSign();
        lastFlood = { holder, timeMs: nowMs() };
        flood.timeMs = nowMs();
        const waitMs = lastSign !== flood.signBefore && isRecent(lastSign) ? waitMsOf(holder, cost) : 0;
        return waitMs === 0 ? undefined : pause(clock, waitMs, signal);
      };
    },
  };
}

/** Counts the data in the messages. The bytes on the wire would not do, because a flood compresses well. */
export async function* paced<T extends object>(messages: AsyncIterable<T>, pace: Pace): AsyncGenerator<T> {
  for await (const message of messages) {
    yield message;
    await pace(dataBytesOf(message));
  }
}

function dataBytesOf(value: unknown): number {
  if (value instanceof Uint8Array) return value.length;
  if (typeof value !== "object" || value === null) return 0;
  return Object.values(value).reduce<number>((sum, field) => sum + dataBytesOf(field), 0);
}
