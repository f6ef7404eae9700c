/**
 * One guest process with its console and its channels, from the start to the exit report.
 *
 * A guest is frozen with SIGSTOP. QEMU's `stop` waits for the disks, which may be waiting for a lost copy, and a
 * daemon's `cont` could undo it.
 */
import { closeSync } from "node:fs";
import { open, writeFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { succeeds } from "#base/waiting.ts";
import { SecretMask } from "#model/secret/secret-mask.ts";
import { isAlive, type ProcessIdentity } from "#process/identity.ts";
import { endProcess, signalProcess } from "#process/kill-ladder.ts";
import { makePipe } from "#process/make-pipe.ts";
import { type ChildHandle, spawnProcess } from "#process/spawn.ts";
import { type ConsoleOutput, openConsoleOutput } from "./console-output.ts";
import type { ControlGroup } from "./control-groups.ts";
import { createGuestChannel, type GuestChannel } from "./guest-channel.ts";
import { guestEnvironment } from "./orphan-sweep.ts";
import type { OwnLog } from "./own-log.ts";
import { decodeSecrets, type ExitReason, type GuestCommand, type GuestExit, type OutputRules } from "./protocol.ts";
import type { SerialHub, LendHub } from "./serial-hub.ts";
import { maskChannelTail, maskConsole } from "./mask-output.ts";
import { createDiversions } from "./divert-output.ts";

export interface Guest {
  readonly identity: ProcessIdentity;
  readonly group: ControlGroup | undefined;
  /** Resolves when the guest has ended and its last output has been read. */
  readonly exited: Promise<GuestExit>;
  /** Resolves when the console's output is in the log: at the exit or shortly after. */
  readonly drained: Promise<void>;
  channel(name: string): GuestChannel | undefined;
  stderrTail(): string;
  setOutput(rules: OutputRules): Promise<void>;
  /** Stops or continues the whole process, so no request to the hypervisor can undo it. */
  setFrozen(isFrozen: boolean): void;
  /** Ends the guest. The first reason is reported. A frozen guest is killed without a thaw. */
  end(reason: ExitReason, timeouts: StopTimeouts): void;
}

/** Limits the time that a guest may take to end. */
export interface StopTimeouts {
  /** The time that it gets after it was asked to shut down. Default 0: it is not asked. */
  readonly powerOffMs?: number;
  /** The time between SIGTERM and SIGKILL. */
  readonly graceMs: number;
}

export interface StartGuestOptions {
  readonly command: GuestCommand;
  readonly group: ControlGroup | undefined;
  readonly stateDir: string;
  readonly hub: SerialHub;
  readonly lendHub: LendHub;
  readonly tasks: Tasks;
  readonly clock: Clock;
  /** Called at most once a second. */
  readonly onStderr: () => void;
  readonly log: OwnLog;
}

// If the log is on a disk that hangs, the exit must still be reported.
const LAST_OUTPUT_WAIT_MS = 3_000;
const STDERR_REPORT_MS = 1_000;
/** If the host has no memory left, the kernel kills a guest, and not the node. The range is -1,000 to 1,000. */
const OOM_SCORE_ADJUSTMENT = "500";

/** @throws BlixardError TOOL_MISSING, INTERNAL; then no process is left */
export async function startGuest(options: StartGuestOptions): Promise<Guest> {
  const { command, stateDir } = options;
  await using opened = new AsyncDisposableStack();
  const files: number[] = [];
  for (const path of command.files) files.push(opened.use(await open(path, "r")).fd);
  const { readEnd, writeEnd } = await makePipe(stateDir, `console-${command.instanceId}`);
  opened.defer(() => closeSync(writeEnd));
  const [program = "", ...args] = command.argv;
  let report: NodeJS.Timeout | undefined;
  const child = await spawnProcess({
    command: program,
    args,
    cwd: command.workingDir,
    jail: command.jail,
    environment: guestEnvironment(stateDir),
    stdin: "pipe",
    stdout: writeEnd,
    extra: [...command.channels.map(() => "pipe" as const), ...files],
    onStderr() {
      report ??= setTimeout(() => {
        report = undefined;
        options.onStderr();
      }, STDERR_REPORT_MS).unref();
    },
    umask: 0o077,
    parentDeathSignal: "KILL",
  }).catch((error: unknown) => {
    closeSync(readEnd);
    throw error;
  });
  const guest = superviseGuest(child, openConsoleOutput(readEnd), options);
  if (!(await limitProcess(child, options))) guest.end("start_failed", { graceMs: 0 });
  return guest;
}

/**
 * Returns whether it has worked. The kernel needs milliseconds for it, so the program starts meanwhile. QEMU creates its
 * machine only when the daemon asks for that.
 */
async function limitProcess({ pid }: ChildHandle, { group, command, log }: StartGuestOptions): Promise<boolean> {
  await succeeds(writeFile(`/proc/${pid}/oom_score_adj`, OOM_SCORE_ADJUSTMENT));
  try {
    await group?.add(pid);
    return true;
  } catch (error) {
    log(`cannot move guest ${command.instanceId} into its control group`, {}, error);
    return false;
  }
}

function superviseGuest(child: ChildHandle, output: ConsoleOutput, options: StartGuestOptions): Guest {
  const { command, hub } = options;
  const channels = new Map<string, GuestChannel>();
  for (const [index, name] of command.channels.entries()) {
    const stream = child.extra[index];
    if (stream !== undefined) channels.set(name, createGuestChannel(stream));
  }
  if (child.stdin === undefined) throw new BlixardError("INTERNAL", "the guest's console does not accept input");
  const mask = new SecretMask(decodeSecrets(command.secrets ?? {}), command.hiddenWords);
  const diversions = createDiversions(options.lendHub, command.instanceId);
  const masked = { ...output, blocks: diversions.filter(maskConsole(output.blocks, mask, options.clock)) };
  const tailOf = (channel: GuestChannel): string =>
    mask.isEmpty ? channel.tail() : maskChannelTail(channel.tail(), mask);
  const serial = hub.attachGuest(command.instanceId, masked, child.stdin);
  let reason: ExitReason = "";
  let isFrozen = false;

  function setFrozen(next: boolean): void {
    isFrozen = next;
    signalProcess(child.identity, next ? "SIGSTOP" : "SIGCONT");
  }

  function end(why: ExitReason, timeouts: StopTimeouts): void {
    if (!isAlive(child.identity)) return;
    if (reason === "") reason = isFrozen && why === "forced" ? "fenced" : why;
    const { powerOffMs = 0, graceMs }: StopTimeouts = isFrozen ? { graceMs: 0 } : timeouts;
    options.tasks.run({ name: "hypervisor", vmId: command.vmId, warning: "could not end a guest" }, async () => {
      await powerOff(powerOffMs);
      await endProcess(child.identity, { graceMs, exited: child.ended });
    });
  }

  /** Resolves when the guest has ended, or at the latest after this time. */
  async function powerOff(timeoutMs: number): Promise<void> {
    if (command.powerOff === undefined || timeoutMs === 0) return;
    const { channel, line, timeoutMs: ownMs = timeoutMs } = command.powerOff;
    channels.get(channel)?.write(line);
    await Promise.race([child.ended, delay(Math.min(timeoutMs, ownMs), undefined, { ref: false })]);
  }

  async function watchExit(): Promise<GuestExit> {
    const status = await child.ended;
    const timeMs = Date.now();
    for (const channel of channels.values()) channel.finish();
    await child.exited;
    serial.detach();
    await Promise.race([serial.drained, delay(LAST_OUTPUT_WAIT_MS, undefined, { ref: false })]);
    return {
      ...status,
      timeMs,
      reason,
      memoryKill: status.signal === "SIGKILL" ? await options.group?.readMemoryKill() : undefined,
      stderrTail: child.stderrTail(),
      channelTails: {
        ...Object.fromEntries([...channels].map(([name, channel]) => [name, tailOf(channel)])),
        serial: serial.tail(),
      },
    };
  }

  return {
    identity: child.identity,
    group: options.group,
    exited: watchExit(),
    drained: serial.drained,
    channel: (name) => channels.get(name),
    stderrTail: child.stderrTail,
    setOutput(rules) {
      mask.add(decodeSecrets(rules.secrets ?? {}), rules.hiddenWords);
      return diversions.set(rules.diversions);
    },
    setFrozen,
    end,
  };
}
