/** `blixard vm exec` */
import { quoteForShell } from "#base/shell-words.ts";
import { defineCommand, flag } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { connectSshTo, sshOptions } from "../../vm/vm-ssh.ts";
import { vmArgument } from "./vm-operation.ts";

export const vmExec = defineCommand({
  description:
    "The guest gets the words exactly as they are given; no shell interprets them. The exit code is the command's, or 255 when the connection fails or a signal ends the command. A command may have 128 KiB; in container images and the demo image, 9,000 bytes. It needs what `blixard vm ssh` needs.",
  arguments: {
    vm: vmArgument,
    command: { description: "The command and its arguments, after `--`.", variadic: true, forGuest: true },
  },
  options: {
    tty: flag("Give the command a terminal, for programs such as top.", { short: "t" }),
    ...sshOptions,
  },
  examples: [
    { command: "blixard vm exec web -- systemctl status nginx", explanation: "Run a command in the guest" },
    { command: "blixard vm exec web -- tee notes.txt <notes.txt", explanation: "Pass standard input to a command" },
  ],
  run: async (context, { vm, command }, { tty, ...options }) => {
    if (command.length === 0) usageError("there is no command to run", "Write it after `--`.");
    const terminal = tty ? ["-t"] : ["-T"];
    const words = command.map(quoteForShell).join(" ");
    return {
      program: "ssh",
      args: [...terminal, ...(await connectSshTo(vm, options, context, words)), "--", vm, words],
    };
  },
});
