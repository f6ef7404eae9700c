/** `blixard vm console`, `ssh` and `ssh-proxy`, which connect to a channel of a guest. */
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import type { CliIo } from "../../io.ts";
import { connectionOptions, vmArgument } from "../../node-options.ts";
import { connectSshTo, sshOptions } from "../../vm/vm-ssh.ts";

/** Ctrl-] */
const LEAVE = 0x1d;

export const vmConsole = defineCommand({
  summary: "Attaches to a VM's serial console.",
  description:
    "The guest receives every key that you type; press Ctrl-] to leave. The command also accepts piped input. It then prints the guest's output until the VM stops or you press Ctrl-C.",
  arguments: { vm: vmArgument },
  options: connectionOptions,
  examples: {
    "Attach to the guest's console; press Ctrl-] to leave": "blixard vm console web",
    "Send one line": "echo uname -a | blixard vm console web",
  },
  run: async (context, { vm }) => {
    const { node, io } = context;
    // Ctrl-C must still work while the command connects.
    await node.open();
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

export const vmSsh = defineCommand({
  summary: "Logs in to a VM, even if it has no network.",
  description:
    "The command runs the system's `ssh` through the node and the VM's own channel, so it works from every machine that can reach the API. The guest needs an ssh server, cloud-init or systemd 256, and your public key: create the VM with --ssh-key. Container images and the demo image need none of this. The exit code is that of ssh: 255 if the connection fails, or if a signal ends the command, as in a pipe that nobody reads.",
  arguments: {
    vm: vmArgument,
    command: {
      description: "Command to run instead of a login shell, after `--`, as ssh takes it.",
      optional: true,
      variadic: true,
      forGuest: true,
    },
  },
  options: sshOptions,
  examples: {
    "Log in": "blixard vm ssh web",
    "Run a command line in the guest": "blixard vm ssh web -- 'sudo journalctl -b | tail'",
  },
  run: async (context, { vm, command }, options) => ({
    program: "ssh",
    args: [...(await connectSshTo(vm, options, context, command.join(" "))), "--", vm, ...command],
  }),
});

export const vmSshProxy = defineCommand({
  summary: "Connects standard input and output to a VM's ssh server.",
  description:
    "Use it as the ProxyCommand of ssh, in ~/.ssh/config or in tools that use ssh, such as rsync and Ansible. `blixard vm ssh` does so itself.",
  arguments: { vm: vmArgument },
  options: connectionOptions,
  examples: { "Log in with ssh's own options": "ssh -o ProxyCommand='blixard vm ssh-proxy %h' debian@web" },
  run: (context, { vm }) =>
    connectChannel(context, "connectVmSsh", vm, async function* (leave) {
      yield* context.io.stdin.read();
      // ssh closes our input when it is done, possibly before the guest notices.
      leave();
    }),
});

const MAXIMUM_PIECE_BYTES = 32 * 1024;

/** @param readInput may call `leave`, which ends the connection without an error */
async function connectChannel(
  { node, io, signal }: CommandContext,
  method: "attachVmConsole" | "connectVmSsh",
  vm: string,
  readInput: (leave: () => void) => AsyncIterable<Uint8Array>,
): Promise<void> {
  const vms = node.client(VmService);
  const left = new AbortController();
  const input = readInput(() => left.abort());
  const options = { signal: AbortSignal.any([signal, left.signal]), timeoutMs: 0 };
  try {
    for await (const { output } of vms[method](channelRequests(vm, input), options)) await io.stdout.write(output);
  } catch (error) {
    if (!left.signal.aborted) throw error;
  }
}

async function* channelRequests(vm: string, input: AsyncIterable<Uint8Array>) {
  yield { message: { case: "vm", value: vm } } as const;
  for await (const data of input) {
    for (let offset = 0; offset < data.length; offset += MAXIMUM_PIECE_BYTES) {
      const value = Uint8Array.from(data.subarray(offset, offset + MAXIMUM_PIECE_BYTES));
      yield { message: { case: "input", value } } as const;
    }
  }
}
