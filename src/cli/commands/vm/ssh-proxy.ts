/** `blixard vm ssh-proxy` */
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand } from "../../command.ts";
import type { CliIo } from "../../io.ts";
import { connectionOptions } from "../../node-options.ts";
import { channelRequests } from "../../vm/vm-channel.ts";
import { vmArgument } from "./vm-operation.ts";

export const vmSshProxy = defineCommand({
  description:
    "Use it as the ProxyCommand of ssh, in ~/.ssh/config or in tools that use ssh, such as rsync and Ansible. `blixard vm ssh` does so itself.",
  arguments: { vm: vmArgument },
  options: connectionOptions,
  examples: [
    {
      command: "ssh -o ProxyCommand='blixard vm ssh-proxy %h' debian@web",
      explanation: "Log in with ssh's own options",
    },
  ],
  run: async ({ node, io, signal }, { vm }) => {
    const vms = await node.client(VmService);
    // ssh closes our input when it is done, possibly before the guest notices.
    const done = new AbortController();
    const connected = AbortSignal.any([signal, done.signal]);
    try {
      const requests = channelRequests(vm, readUntilDone(io, done));
      const options = { signal: connected, timeoutMs: 0 };
      for await (const { output } of vms.connectVmSsh(requests, options)) await io.stdout.write(output);
    } catch (error) {
      if (!done.signal.aborted) throw error;
    }
  },
});

async function* readUntilDone({ stdin }: CliIo, done: AbortController): AsyncGenerator<Uint8Array> {
  yield* stdin.read();
  done.abort();
}
