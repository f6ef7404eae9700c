/** `blixard vm ssh` */
import { defineCommand } from "../../command.ts";
import { connectSshTo, sshOptions } from "../../vm/vm-ssh.ts";
import { vmArgument } from "./vm-operation.ts";

export const vmSsh = defineCommand({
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
  examples: [
    { command: "blixard vm ssh web", explanation: "Log in" },
    { command: "blixard vm ssh web -- 'sudo journalctl -b | tail'", explanation: "Run a command line in the guest" },
  ],
  run: async (context, { vm, command }, options) => ({
    program: "ssh",
    args: [...(await connectSshTo(vm, options, context, command.join(" "))), "--", vm, ...command],
  }),
});
