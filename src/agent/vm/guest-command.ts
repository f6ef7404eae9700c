/** The commands and files of users in this node's guests. A command is part of its caller's trace. */
import { randomUUID } from "node:crypto";
import { posix } from "node:path";
import { vmExec } from "#gen/telemetry/spans.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { programOfCommand } from "#base/shell-words.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { exitCodeOf } from "#model/vm/guest-command.ts";
import type { GuestChannel, GuestCommand, GuestProcess, GuestProcessExit } from "#runtime/guest-channel.ts";
import { formatTraceparent } from "#trace/w3c-trace-context.ts";
import type { Guests } from "../machines.ts";
import type { VmTelemetry } from "./vm-telemetry.ts";
import type { DiskUse } from "#disks/rules/volume-growth.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";

const MAXIMUM_NAME_LENGTH = 64;

type ActiveVm = Parameters<VmTelemetry["identify"]>[0] & {
  readonly guest: GuestChannel;
  readonly disks: readonly VmDisk[];
  /** Called at the start of a command. Returns what to call at its end. */
  readonly onBegin: (context: TraceContext) => () => void;
};

/** @param requireVm throws unless the VM's guest can answer */
export function createGuests(vmTelemetry: VmTelemetry, requireVm: (vmId: string) => ActiveVm): Guests {
  /** The key consists of the IDs of the VM and of the command. */
  const running = new Map<string, GuestProcess>();
  return {
    async runCommand(vmId, command, signal) {
      const process = await runInSpan(vmTelemetry, requireVm(vmId), command, signal);
      const id = randomUUID();
      running.set(`${vmId}/${id}`, process);
      const forget = (): boolean => running.delete(`${vmId}/${id}`);
      process.exit.then(forget, forget);
      return Object.assign(process, { id });
    },
    findCommand: (vmId, id) => running.get(`${vmId}/${id}`),
    files: (vmId, user, program) => requireVm(vmId).guest.files(user, program),
    connectPort: async (vmId, port, signal) => requireVm(vmId).guest.connectPort(port, signal),
    listListeners: async (vmId, signal) => requireVm(vmId).guest.listListeners(signal),
    measureDisks: async (vmId, signal) => measureDisks(requireVm(vmId), signal),
  };
}

/** An image keeps the agent that it was imported with. An older one only knows the bytes at each path. */
async function measureDisks({ guest, disks }: ActiveVm, signal: AbortSignal): Promise<readonly DiskUse[]> {
  try {
    return await guest.measureDisks(signal);
  } catch (error) {
    if (toBlixardError(error).code !== "GUEST_AGENT_MISSING") throw error;
    return (await guest.figures(signal)).fileSystems.flatMap(({ mountPoint, usedBytes }) =>
      disks.filter(({ path }) => path === mountPoint).map(({ name }) => ({ name, usedBytes, usedInodes: 0 })),
    );
  }
}

/** The span lasts as long as the command, and is the parent of the command's own spans. */
async function runInSpan(
  { telemetry, identify }: VmTelemetry,
  vm: ActiveVm,
  command: GuestCommand,
  signal: AbortSignal,
): Promise<GuestProcess> {
  const program = posix.basename(programOfCommand(command.argv)).slice(0, MAXIMUM_NAME_LENGTH);
  const span = telemetry.tracing.startSpan(vmExec, {
    attributes: { ...identify(vm), "process.executable.name": program },
  });
  const onEnd = vm.onBegin(span.context);
  const succeed = (exit: GuestProcessExit): void => {
    span.setAttributes({ "process.exit.code": exitCodeOf(exit) });
    span.end();
    onEnd();
  };
  const fail = (error: unknown): void => {
    const reason: unknown = signal.aborted ? signal.reason : error;
    // Closing a terminal is a normal end.
    const isCancelled = reason instanceof BlixardError && reason.code === "CANCELLED";
    if (isCancelled) span.setAttributes({ "blixard.error.code": reason.code });
    else span.setError(reason);
    span.end();
    onEnd();
  };
  try {
    const environment = { TRACEPARENT: formatTraceparent(span.context), ...command.environment };
    const process = await vm.guest.run({ ...command, environment }, signal);
    process.exit.then(succeed, fail);
    return process;
  } catch (error) {
    fail(error);
    throw error;
  }
}
