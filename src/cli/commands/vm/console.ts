/** `blixard vm console` */
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand } from "../../command.ts";
import type { CliIo } from "../../io.ts";
import { connectionOptions } from "../../node-options.ts";
import { connectChannel } from "../../vm/vm-channel.ts";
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
  run: async (context, { vm }) => {
    const { node, io } = context;
    // Ctrl-C must still work while the command connects.
    await node.client(VmService);
    if (io.stdin.isTerminal) await io.stderr.write(`Attached to ${vm}. Ctrl-] leaves.\r\n`);
    using _raw = io.stdin.rawMode();
    try {
      await connectChannel(context, "attachVmConsole", vm, (leave) => readKeys(io, leave));
    } finally {
      if (io.stdin.isTerminal) await io.stderr.write("\r\nDetached.\r\n");
    }
  },
});

async function* readKeys({ stdin }: CliIo, leave: () => void): AsyncGenerator<Uint8Array> {
  for await (const data of stdin.read()) {
    const end = stdin.isTerminal ? data.indexOf(LEAVE) : -1;
    if (end === -1) {
      yield data;
      continue;
    }
    yield data.subarray(0, end);
    leave();
    return;
  }
}
