/** `blixard vm logs` and `watch`. They continue through another server when theirs restarts or is lost. */
import { setTimeout as delay } from "node:timers/promises";
import { create, equals } from "@bufbuild/protobuf";
import {
  DesiredVmState,
  ReadVmLogResponseSchema,
  type Vm,
  VmFilterSchema,
  VmSchema,
  VmService,
  type WatchVmsResponse,
  WatchVmsResponseSchema,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError, isPassing } from "#base/errors.ts";
import { qualifiedName } from "#model/project.ts";
import { describeLogGap } from "#view/log/log-gap.ts";
import { createTerminalFilter } from "#model/log/terminal-filter.ts";
import { vmSentence } from "#view/vm-texts.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { defineCommand, flag, option } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { allProjectsOption, nodeOptions, vmArgument } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { sizeBytes, wholeNumber } from "../../values.ts";
import { createFilter, filterOptions } from "../../vm/vm-filter.ts";

export const vmLogs = defineCommand({
  summary: "Prints a VM's serial log.",
  description:
    "Prints the output of the guest's serial console, also from nodes that the VM has left. On a terminal, the guest's control sequences are removed; in a pipe, every byte is kept.",
  arguments: { vm: vmArgument },
  options: {
    follow: flag("Keep printing new output until Ctrl-C or until the VM is deleted.", { short: "f" }),
    tail: option("LINES|SIZE", "Print only the last lines, for example 100, or the last 4KiB.", parseTail, {
      short: "n",
    }),
    raw: flag("Keep control sequences, even on a terminal."),
    ...nodeOptions,
  },
  examples: {
    "Print the last 100 lines": "blixard vm logs web --tail 100",
    "Print the whole log and follow new output": "blixard vm logs web -f",
  },
  readOnly: true,
  run: async (context, { vm }, { follow, tail, raw }) => {
    const { node, io, printer } = context;
    const vms = node.client(VmService);
    const request = { vm, follow, ...tail };
    const filter = io.stdout.isTerminal && !raw ? createTerminalFilter() : undefined;
    const open = (isResumed: boolean) =>
      vms.readVmLog(isResumed ? { vm, follow, tailLines: 0 } : request, { timeoutMs: 0 });
    const messages = follow ? resumeStream(context, open, "Output until then is not shown.") : open(false);
    for await (const message of messages) {
      if (printer.format !== "table") {
        await printer.streamed(ReadVmLogResponseSchema, message, () => []);
        continue;
      }
      const gap = describeLogGap(message);
      if (gap !== "") await io.stderr.write(gap);
      await io.stdout.write(filter === undefined ? message.data : filter(message.data));
    }
    if (follow) await requireDeleted(context, vm, "log");
  },
});

/** A number without a unit counts lines, as for `tail`. */
function parseTail(text: string): { readonly tailLines: number } | { readonly tailBytes: bigint } {
  return /[a-z]$/i.test(text) ? { tailBytes: BigInt(sizeBytes(text)) } : { tailLines: wholeNumber(text) };
}

export const vmWatch = defineCommand({
  summary: "Lists VMs, then prints every change.",
  description:
    "The command runs until Ctrl-C, or until the only VM is deleted. With -o json, it prints one WatchVmsResponse per line.",
  arguments: { vm: { description: "Name or ID of the only VM to show.", optional: true, complete: "vm" } },
  options: { ...filterOptions, allProjects: allProjectsOption, ...nodeOptions },
  examples: {
    "List all VMs, then print every change": "blixard vm watch",
    "Watch one VM, with one JSON object per line": "blixard vm watch web -o json",
  },
  readOnly: true,
  run: async (context, { vm }, options) => {
    const { node, io, printer } = context;
    const vms = node.client(VmService);
    const names = new Map<string, string>();
    const { allProjects } = options;
    const nameOf = (each: Vm): string => (allProjects ? qualifiedName(each) : each.name);
    const filter = createFilter(options);
    // The node also reports VMs as deleted that have another state, label or node now.
    const isFiltered = !equals(VmFilterSchema, filter, create(VmFilterSchema));
    const request = { filter, allProjects, ...(vm !== undefined && { vm }) };
    const known = new Map<string, Vm>();
    const open = (isResumed: boolean) => onlyChanges(vms.watchVms(request, { timeoutMs: 0 }), known, isResumed);
    for await (const message of resumeStream(context, open, "Only the result of changes until then is shown.")) {
      const { event } = message;
      if (event.case === "changed") names.set(event.value.id, nameOf(event.value));
      const time = new Date(io.now()).toISOString().slice(11);
      await printer.streamed(WatchVmsResponseSchema, message, () => {
        if (event.case === "changed")
          return [`${time}  ${printable(vmSentence({ ...event.value, name: nameOf(event.value) }))}`];
        if (event.case === "deleted")
          return [`${time}  ${names.get(event.value) ?? event.value} ${isFiltered ? "no longer matches" : "is gone"}`];
        return names.size === 0 ? [`${time}  ${isFiltered ? "no VM matches yet" : "there are no VMs yet"}`] : [];
      });
      if (event.case === "deleted") names.delete(event.value);
    }
    await requireDeleted(context, vm, "watch");
  },
});

/** Every watch begins with all VMs. A resumed one passes on only how they differ from `known`, which this keeps up. */
async function* onlyChanges(
  messages: AsyncIterable<WatchVmsResponse>,
  known: Map<string, Vm>,
  isResumed: boolean,
): AsyncGenerator<WatchVmsResponse> {
  const missing = new Set(known.keys());
  for await (const message of messages) {
    const { event } = message;
    if (event.case === "changed") {
      const before = missing.delete(event.value.id) ? known.get(event.value.id) : undefined;
      known.set(event.value.id, event.value);
      if (before !== undefined && equals(VmSchema, before, event.value)) continue;
    } else if (event.case === "deleted") known.delete(event.value);
    else if (event.case === "synced" && isResumed) {
      for (const value of missing) {
        known.delete(value);
        yield create(WatchVmsResponseSchema, { event: { case: "deleted", value } });
      }
    }
    yield message;
  }
}

/** These attempts outlast the restart of the only server. */
const ATTEMPTS = 30;
const RETRY_MS = 1_000;

/**
 * Only a login has other servers: without one, the first error ends the stream.
 * @param open begins the stream; `isResumed` if an earlier one has delivered messages
 * @param consequence what the user has to know after an interruption
 */
async function* resumeStream<T>(
  { node, io, signal }: CommandContext,
  open: (isResumed: boolean) => AsyncIterable<T>,
  consequence: string,
): AsyncGenerator<T> {
  await node.open();
  let isResumed = false;
  for (let failures = 0; ; failures++) {
    const startMs = io.now();
    try {
      for await (const message of open(isResumed)) {
        isResumed = true;
        failures = 0;
        yield message;
      }
      return;
    } catch (error) {
      const failure = fromRpcError(error);
      // A quiet stream has worked, too.
      if (io.now() - startMs > ATTEMPTS * RETRY_MS) failures = 0;
      if (node.address?.kind !== "cluster" || signal.aborted || !isPassing(failure) || failures >= ATTEMPTS)
        throw error;
      if (failures === 0) await io.stderr.write(`${failure.message}; connecting again. ${consequence}\n`);
      await delay(RETRY_MS, undefined, { signal });
    }
  }
}

/**
 * A stream that follows VMs has ended. It is complete only if it was about one VM, and that VM is deleted.
 * @throws BlixardError NODE_UNREACHABLE
 */
async function requireDeleted({ node }: CommandContext, vm: string | undefined, stream: string): Promise<void> {
  if (vm !== undefined) {
    const found = await node.client(VmService).getVm({ vm }).catch(fromRpcError);
    const isDeleted =
      found instanceof BlixardError ? found.code === "VM_NOT_FOUND" : found.vm?.desiredState === DesiredVmState.DELETED;
    if (isDeleted) return;
  }
  throw new BlixardError("NODE_UNREACHABLE", `the node ended the ${stream} early`, { hint: "Run the command again." });
}
