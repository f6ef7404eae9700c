/** A daemon begins, watches and ends the copy of a guest's disks, as in `disks/qemu/mirror-disks.ts`. */
import { BlixardError } from "#base/errors.ts";
import { backoffMs, unlessAborted } from "#base/waiting.ts";
import { noSnapshots, type SnapshotRecord } from "../rules/vm-snapshot.ts";
import { sendRecord, sendSnapshots } from "../protocol/catch-up.ts";
import type { CopySession, SessionAnswer } from "../protocol/copy-session.ts";
import type { CopyRoute } from "#runtime/other-hosts.ts";
import type { MachineDiskCopy } from "#runtime/runtime.ts";
import type { Guest, Mirror } from "#runtime/simulated/guest.ts";
import type { Daemon } from "#runtime/simulated/daemon.ts";
import { openSession, readContent, sendContent, sourceOf } from "./sessions.ts";
import { GARBAGE } from "#runtime/simulated/simulated-host.ts";

const MAXIMUM_WAIT_MS = 20_000;
const NEXT_WAIT_MS = 10_000;
const START_WAIT_MS = 5_000;
const TICKET_TIMEOUT_MS = 10_000;
/** The other host may first have to download the image. */
const MAXIMUM_PREPARATION_MS = 2 * 3_600_000;
const RETRY = { initialMs: 125, maximumMs: 1000 };
const DIFFERING_BYTES = 4096;

/** The steps of one copy share this state. */
interface Copying {
  readonly daemon: Daemon;
  readonly guest: Guest;
  readonly route: CopyRoute;
  readonly signal: AbortSignal;
  /** The copy is to replace the complete one. */
  readonly isNext?: boolean;
}

export function createDiskCopy(daemon: Daemon, guest: Guest): MachineDiskCopy {
  let current: CopyRoute | undefined;

  function copyingFor(signal: AbortSignal): Copying {
    if (current === undefined) throw hasEnded();
    return { daemon, guest, route: current, signal };
  }

  async function end(): Promise<void> {
    current = undefined;
    await daemon.wait("call");
    const { mirrors } = guest;
    guest.mirror = guest.nextMirror = undefined;
    guest.deliver();
    for (const mirror of mirrors) mirror.onTrouble?.();
  }

  return {
    async begin(route, { isComplete = false, isRepair = false, nextEpoch }, signal) {
      await daemon.wait("call", signal);
      settleNext(guest, route.epoch, nextEpoch);
      const { mirror } = guest;
      const isKnown = mirror?.epoch === route.epoch && mirror.isComplete;
      if (!isKnown && isComplete) throw new BlixardError("HYPERVISOR_FAILED", "the copy cannot be continued");
      if (!isKnown) await end();
      current = route;
      return isKnown ? resume(copyingFor(signal), mirror) : catchUp(copyingFor(signal), isRepair);
    },
    keep: async (signal) => keep(copyingFor(signal), guest.mirror),
    async beginNext(route, { isRepair = false }, signal) {
      await daemon.wait("call", signal);
      if (guest.nextMirror?.epoch === route.epoch && guest.nextMirror.isComplete) return 0;
      return catchUp({ daemon, guest, route, signal, isNext: true }, isRepair);
    },
    keepNext: (route, signal) => keep({ daemon, guest, route, signal, isNext: true }, guest.nextMirror),
    async scrub(_options, signal) {
      using session = openSession(daemon, copyingFor(signal).route, signal);
      const found = [];
      await daemon.wait("transfer", signal);
      for (const [disk, { file }] of guest.openDisks) {
        const writeCount = guest.waitingSinceMs === undefined ? guest.writeCount : undefined;
        const there = await readContent(session, disk);
        guest.refuseWhenGone();
        // A write that is under way explains a difference, but not garbage.
        const isCertain = writeCount === guest.writeCount || there === GARBAGE || file.content === GARBAGE;
        if (isCertain && there !== file.content) found.push({ disk, bytes: DIFFERING_BYTES });
      }
      return found;
    },
    prepare: () => daemon.wait("call"),
    async takeOver(epoch) {
      await daemon.wait("call");
      guest.mirror = { epoch, isComplete: true };
    },
    async atRest() {
      const { mirror, fingerprints } = guest;
      return isUsable(mirror) && fingerprints !== undefined ? { epoch: mirror.epoch, fingerprints } : undefined;
    },
    wasBegun: async () => guest.mirror !== undefined,
    end,
  };
}

function settleNext(guest: Guest, epoch: number, nextEpoch: number | undefined): void {
  const next = guest.nextMirror;
  if (next === undefined || (next.isComplete && next.epoch === nextEpoch)) return;
  if (next.isComplete && next.epoch === epoch) guest.mirror = next;
  guest.nextMirror = undefined;
  guest.deliver();
}

async function keep(copying: Copying, mirror: Mirror | undefined): Promise<never> {
  const { daemon, guest, signal } = copying;
  for (;;) {
    if (mirror === undefined || !guest.mirrors.includes(mirror)) throw hasEnded();
    if (mirror.waiting !== undefined) await feed(copying, mirror, () => mirror.waiting === undefined);
    else await unlessAborted(new Promise<void>((wake) => (mirror.onTrouble = wake)), signal);
    await daemon.clock.delay(0, signal);
  }
}

function isUsable(mirror: Mirror | undefined): mirror is Mirror {
  return mirror?.isComplete === true && mirror.start !== "other_disks";
}

/** @throws BlixardError HYPERVISOR_FAILED unless the copy has had every write until now */
export function requireCompleteCopy(guest: Guest): void {
  guest.refuseWhenGone();
  if (!isUsable(guest.mirror)) throw hasEnded();
}

function recordOf({ daemon, guest }: Copying): SnapshotRecord {
  return daemon.host.files.vms.get(guest.vmId)?.record ?? noSnapshots;
}

async function resume(copying: Copying, mirror: Mirror): Promise<number> {
  const { daemon, route, signal } = copying;
  if (mirror.start === "other_disks") {
    throw new BlixardError("VM_STATE_CONFLICT", "the disks changed before the guest started");
  }
  if (mirror.start === undefined) {
    // A complete copy is worth keeping while its host is away, as long as no write waits for it.
    await feed(copying, mirror, () => mirror.ticket !== undefined);
    return 0;
  }
  using session = openSession(daemon, route, signal);
  await sendRecord(session, recordOf(copying), START_WAIT_MS);
  await feed(copying, mirror, () => mirror.ticket !== undefined, daemon.host.clock.monotonicMs());
  mirror.start = undefined;
  return 0;
}

async function catchUp(copying: Copying, isRepair: boolean): Promise<number> {
  const { daemon, guest, route, signal } = copying;
  const ready = await awaitCopy(copying);
  using session = ready.session;
  const disks = [...guest.openDisks].map(([name, { file }]) => sourceOf(name, file));
  await sendSnapshots({ session, record: recordOf(copying), isRepair }, disks, ready.copied);
  // The guest's writes go to both hosts only once there is a connection.
  const mirror: Mirror = { epoch: route.epoch, isComplete: false };
  const sinceMs = daemon.host.clock.monotonicMs();
  await feed(copying, mirror, () => mirror.ticket !== undefined, sinceMs);
  async function attach(): Promise<void> {
    await daemon.callHypervisor(guest);
    signal.throwIfAborted();
    guest[copying.isNext ? "nextMirror" : "mirror"] = mirror;
  }
  await (copying.isNext ? attach() : daemon.withoutReading(guest.vmId, "a change of the copy", attach));
  const { writeCount } = guest;
  await daemon.wait("transfer", signal);
  for (const [name, { file }] of guest.openDisks) {
    if ((await readContent(session, name)) !== file.content) await sendContent(session, name, file.content);
  }
  await daemon.wait("call", signal);
  // A request may have overtaken a write. The real relay locks the range instead.
  if (guest.writeCount !== writeCount && guest.mirrors.includes(mirror) && !guest.hasEnded) guest.sendDisks(mirror);
  await feed(copying, mirror, () => mirror.waiting === undefined);
  guest.refuseWhenGone();
  if (!guest.mirrors.includes(mirror)) throw hasEnded();
  mirror.isComplete = true;
  return session.transferredBytes;
}

/** The other host refuses until it has its files. */
async function awaitCopy({ daemon, route, signal }: Copying) {
  const untilMs = daemon.clock.monotonicMs() + MAXIMUM_PREPARATION_MS;
  for (let failures = 0; ; failures++) {
    // A request that fails closes its session.
    const session = openSession(daemon, route, signal);
    try {
      return { session, copied: (await session.ask({ kind: "reset" })).disks ?? [] };
    } catch (error) {
      if (daemon.clock.monotonicMs() > untilMs) throw error;
    }
    await daemon.clock.delay(backoffMs(failures, RETRY), signal);
  }
}

/**
 * Gets permissions for the guest's writes until `isDone`.
 * @param sinceMs starts the time limit, which otherwise starts when a write begins to wait
 */
async function feed(copying: Copying, mirror: Mirror, isDone: () => boolean, sinceMs?: number): Promise<void> {
  const { daemon, guest, route, signal } = copying;
  const limitMs = copying.isNext ? NEXT_WAIT_MS : MAXIMUM_WAIT_MS;
  for (let failures = 0; !isDone() && guest.openDisks.size > 0; failures++) {
    if (failures > 0) await daemon.clock.delay(backoffMs(failures - 1, RETRY), signal);
    const nowMs = daemon.host.clock.monotonicMs();
    const leftMs = (sinceMs ?? mirror.waiting?.sinceMs ?? nowMs) + limitMs - nowMs;
    if (leftMs <= 0) {
      throw new BlixardError("NODE_UNREACHABLE", `writes were not confirmed within ${limitMs / 1000} s`);
    }
    if (mirror.ticket !== undefined) continue;
    using session = openSession(daemon, route, signal);
    const timeoutMs = Math.min(TICKET_TIMEOUT_MS, leftMs);
    const answer = await askForTickets(session, guest, timeoutMs).catch(() => undefined);
    signal.throwIfAborted();
    // The relay connects directly, and that path can fail while the daemons reach each other.
    const isReachable = daemon.host.reach === undefined || daemon.host.reach(route.nodeId) !== undefined;
    if (answer?.ticket === undefined || !isReachable) continue;
    mirror.ticket = { nodeId: route.nodeId, key: answer.ticket.key };
    guest.deliver();
  }
}

async function askForTickets(session: CopySession, { openDisks }: Guest, timeoutMs: number) {
  let answer: SessionAnswer | undefined;
  for (const [disk, { file }] of openDisks)
    answer = await session.ask({ kind: "ticket", disk, sizeBytes: file.sizeBytes }, { timeoutMs });
  return answer;
}

function hasEnded(): BlixardError {
  return new BlixardError("HYPERVISOR_FAILED", "the copy has ended");
}
