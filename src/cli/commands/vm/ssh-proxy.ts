/** `blixard vm ssh-proxy` */
import { defineCommand } from "../../command.ts";
import { connectionOptions } from "../../node-options.ts";
import { connectChannel } from "../../vm/vm-channel.ts";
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
  run: (context, { vm }) =>
    connectChannel(context, "connectVmSsh", vm, async function* (leave) {
      yield* context.io.stdin.read();
      // ssh closes our input when it is done, possibly before the guest notices.
      leave();
    }),
});
