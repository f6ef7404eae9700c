/** `blixard vm console` */
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand } from "../../command.ts";
import type { CliIo } from "../../io.ts";
import { connectionOptions } from "../../node-options.ts";
import { channelRequests } from "../../vm/vm-channel.ts";
import { vmArgument } from "./vm-operation.ts";

/** Ctrl-] */
const LEAVE = 0x1d;

export const vmConsole = defineCommand({
  description:
    "The guest receives every key that you type; press Ctrl-] to leave. The command also accepts piped input. It then prints the guest's output until the VM stops or you press Ctrl-C.",
  arguments: { vm: vmArgument },
  options: connectionOptions,
  examples: [
    { command: "blixard vm console web", explanation: "Attach to the guest's console; press Ctrl-] to leave" },
    { command: "echo uname -a | blixard vm console web", explanation: "Send one line" },
  ],
  run: async ({ node, io, signal }, { vm }) => {
    const vms = await node.client(VmService);
    const leaving = new AbortController();
    const attached = AbortSignal.any([signal, leaving.signal]);
    if (io.stdin.isTerminal) await io.stderr.write(`Attached to ${vm}. Ctrl-] leaves.\r\n`);
    using _raw = io.stdin.rawMode();
    try {
      const requests = channelRequests(vm, readKeys(io, leaving));
      const options = { signal: attached, timeoutMs: 0 };
      for await (const { output } of vms.attachVmConsole(requests, options)) await io.stdout.write(output);
    } catch (error) {
      if (!leaving.signal.aborted) throw error;
    } finally {
      if (io.stdin.isTerminal) await io.stderr.write("\r\nDetached.\r\n");
    }
  },
});

async function* readKeys({ stdin }: CliIo, leaving: AbortController): AsyncGenerator<Uint8Array> {
  for await (const data of stdin.read()) {
    const end = stdin.isTerminal ? data.indexOf(LEAVE) : -1;
    if (end === -1) {
      yield data;
      continue;
    }
    yield data.subarray(0, end);
    leaving.abort();
    return;
  }
}
