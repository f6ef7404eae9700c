/** The daemon's side of a guest's relay (`relay-main.ts`): starts it, finds that of an earlier daemon, and ends it. */
import { constants, open } from "node:fs/promises";
import type { Socket } from "node:net";
import { join } from "node:path";
import * as z from "zod/mini";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { atMost } from "#base/waiting.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { descriptorOf, listenAtPath } from "#process/child-listener.ts";
import { isAlive, isSameProcess, type ProcessIdentity } from "#process/identity.ts";
import { identitySchema } from "#process/identity-schema.ts";
import { filesOfEntry } from "#process/jail/program-files.ts";
import {
  endKeptProcess,
  findKeptProcess,
  removeKeptProcess,
  replaceNote,
  startKeptProcess,
  waitForGreeting,
} from "#process/keeper/kept-process.ts";
import { createLineSplitter } from "#process/line-splitter.ts";
import { COMPILER_GUARD } from "#process/node-flags.ts";
import type { ChildHandle } from "#process/spawn.ts";
import { findDriveStatistics } from "./drive-statistics.ts";
import type { VmFiles } from "./confined-qemu-img.ts";
import { exists } from "./vm-disks.ts";
import { connectToQemu } from "#runtime/qemu/monitor/qemu-socket.ts";
import { CONTROL_SOCKET, QEMU_SOCKET, type RelayCommand } from "./relay-protocol.ts";
import type { RelayLink, RelayProcess, RelaySettings } from "../ports.ts";
import { driveTroubles } from "../rules/copy-drive.ts";

const disksSchema = z.array(z.object({ name: z.string(), sizeBytes: z.number() }));
const statusSchema = z.object({
  waitingMs: z.number(),
  isConnected: z.boolean(),
  needTickets: disksSchema,
  problem: z.string(),
  refusal: z.optional(z.enum(driveTroubles)),
  confirmed: z.optional(z.object({ quickWrites: z.number(), bytes: z.number() })),
  isFilling: z.optional(z.boolean()),
  waits: z.array(z.object({ startTimeMs: z.number(), timeMs: z.number() })),
  lease: z.optional(
    z.object({
      connection: z.enum(["opening", "open", "stalled", "closed"]),
      silentMs: z.number(),
      isHostSilent: z.boolean(),
    }),
  ),
});
const rangesSchema = z.array(z.object({ offset: z.number(), length: z.number() }));
const logStatusSchema = z.object({ loggedBytes: z.number(), writes: z.number() });
const diskRangesSchema = z.array(z.object({ disk: z.string(), ranges: rangesSchema }));
const fillSchema = z.nullable(z.object({ isDone: z.boolean(), missed: diskRangesSchema }));
const noteSchema = z.object({ hypervisor: identitySchema, settings: z.object({ disks: disksSchema }) });

/** When run from source, it is in this folder; in a bundle, it is beside the entry point. */
const ENTRY = join(import.meta.dirname, import.meta.filename.endsWith(".ts") ? "relay-main.ts" : "../copy-relay.js");
const RECORD = "relay.json";
/** It says why a relay has crashed. */
const ERRORS = "relay.log";
const TIMEOUT_MS = 20_000;
/** The unconfirmed writes of all disks must fit. */
const MAXIMUM_LINE_BYTES = 2 ** 23;

/** Opens the connection on which the relay renews the guest's lease. */
type OpenRenewals = () => Promise<Socket>;

/** @param hypervisor the relay ends with this process. Undefined: it has ended already */
export function createRelayProcess(
  files: VmFiles,
  hypervisor: ProcessIdentity | undefined,
  clock: Clock,
  openRenewals: OpenRenewals,
): RelayProcess {
  const { root } = files.directory;

  /** It ignores a relay of the VM's previous QEMU. */
  function readSettings(): RelaySettings | undefined {
    const note = readNote(root);
    return note && hypervisor && isSameProcess(note.hypervisor, hypervisor) ? note.settings : undefined;
  }

  return {
    connect: async () => readSettings() && openLink(root, clock).catch(() => undefined),
    async start(settings) {
      if (hypervisor === undefined) throw new BlixardError("HYPERVISOR_FAILED", "the guest has ended");
      const renewals = await openRenewals();
      // The relay has its own descriptor by then.
      return startRelay(files, { hypervisor, renewals }, settings, clock).finally(() => renewals.destroy());
    },
    readSettings,
    wasStarted: () => exists(join(root, RECORD)),
    end: () => endRelay(root),
  };
}

async function startRelay(
  { vmId, directory: { root, guest, activityLog }, host: { confinement } }: VmFiles,
  { hypervisor, renewals }: { readonly hypervisor: ProcessIdentity; readonly renewals: Socket },
  settings: RelaySettings,
  clock: Clock,
): Promise<RelayLink> {
  // Its record stays, for the next attempt if this one fails.
  await endKeptProcess(join(root, RECORD), { graceMs: 0 });
  await using stat = await open(`/proc/${hypervisor.pid}/stat`).catch(() => undefined);
  if (stat === undefined || !isAlive(hypervisor)) throw new BlixardError("HYPERVISOR_FAILED", "the guest has ended");
  await using uptime = await open("/proc/uptime");
  await using statistics = await open((await findDriveStatistics(root)) ?? "/dev/null").catch(() => open("/dev/null"));
  // The log of a relay that has crashed still counts.
  await using log = await open(activityLog, constants.O_RDWR | constants.O_CREAT, 0o600);
  // It carries the guest's writes, so it keeps the node's priority.
  const rules = { isRelay: true, network: "host", reads: filesOfEntry(ENTRY), niceness: undefined } as const;
  const jailed = confinement.confine(vmId, process.execPath, rules);
  const args = [COMPILER_GUARD, ENTRY, root, JSON.stringify(settings)];
  await using errors = await open(join(root, ERRORS), "a", 0o600).catch(() => undefined);
  const inherited = [stat.fd, uptime.fd, log.fd, descriptorOf(renewals), statistics.fd];
  const start = (...listeners: readonly number[]): Promise<ChildHandle> =>
    startKeptProcess(
      join(root, RECORD),
      { ...jailed, args, extra: [...listeners, ...inherited], stdout: "pipe", stderr: errors?.fd ?? "ignore" },
      { hypervisor, settings },
    );
  const child = await listenAtPath(join(root, CONTROL_SOCKET), (control) =>
    listenAtPath(join(guest, QEMU_SOCKET), (qemu) => start(control, qemu), confinement.userOf(vmId)),
  );
  try {
    if ((await atMost(clock, TIMEOUT_MS, waitForGreeting(child))) !== true) throw relayFailed("does not start");
    return await openLink(root, clock);
  } catch (error) {
    child.kill("SIGKILL");
    throw error;
  }
}

export async function endRelay(root: string): Promise<void> {
  await removeKeptProcess(join(root, RECORD), { graceMs: 0 });
}

function readNote(root: string) {
  return findKeptProcess(join(root, RECORD), noteSchema)?.note;
}

async function openLink(root: string, clock: Clock): Promise<RelayLink> {
  const socket = await connectToQemu(root, CONTROL_SOCKET);
  const waiting: ((line: string | undefined) => void)[] = [];
  const lines = createLineSplitter({ maximumBytes: MAXIMUM_LINE_BYTES, onLine: (line) => waiting.shift()?.(line) });
  socket.on("data", (chunk: Buffer) => lines.push(chunk)).on("error", () => undefined);
  socket.once("end", () => socket.destroy());
  socket.once("close", () => waiting.splice(0).map((resolve) => resolve(undefined)));

  async function ask<Schema extends z.ZodMiniType>(command: RelayCommand, schema: Schema): Promise<z.output<Schema>> {
    if (socket.destroyed) throw relayFailed("has ended");
    const line = new Promise<string | undefined>((resolve) => waiting.push(resolve));
    socket.write(`${JSON.stringify(command)}\n`);
    const answer = matchJson(schema, (await atMost(clock, TIMEOUT_MS, line)) ?? "");
    if (answer !== undefined) return answer;
    socket.destroy();
    throw relayFailed("does not answer");
  }

  return {
    get isOpen() {
      return !socket.destroyed;
    },
    async configure(settings) {
      replaceNote(join(root, RECORD), { ...readNote(root), settings });
      await ask({ kind: "configure", settings }, z.null());
    },
    setCopies: async (epochs) => void (await ask({ kind: "targets", epochs }, z.null())),
    status: (epoch) => ask({ kind: "status", epoch }, statusSchema),
    connect: async (epoch, disk, ticket) => void (await ask({ kind: "connect", epoch, disk, ticket }, z.null())),
    beginFill: async (epoch) =>
      (await ask({ kind: "begin_fill", epoch }, forOlderPeers("fillsWithoutWaiting", z.nullable(z.boolean())))) ===
      true,
    finishFill: async (epoch) => (await ask({ kind: "finish_fill", epoch }, fillSchema)) ?? undefined,
    lock: async (epoch, disk, range) => void (await ask({ kind: "lock", epoch, disk, range }, z.null())),
    unlock: () => ask({ kind: "unlock" }, rangesSchema),
    release: async () => void (await ask({ kind: "release" }, z.null())),
    listUnconfirmed: () => ask({ kind: "unconfirmed" }, diskRangesSchema),
    inspectLog: () => ask({ kind: "inspect_log" }, logStatusSchema),
    ageLog: async () => void (await ask({ kind: "age_log" }, z.null())),
    trimLog: () => ask({ kind: "trim_log" }, z.boolean()),
    [Symbol.dispose]: () => void socket.destroy(),
  };
}

function relayFailed(what: string): BlixardError {
  return new BlixardError("HYPERVISOR_FAILED", `the process that sends writes to the copy ${what}`);
}
