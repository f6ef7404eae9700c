/** `blixard vm exec` */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { quoteWordsForShell } from "#base/shell-words.ts";
import { defineCommand, flag, option, textOption } from "../../command.ts";
import { vmArgument } from "../../node-options.ts";
import { usageError } from "../../usage-error.ts";
import { durationMs, variablesOption } from "../../values.ts";
import { execInGuest, exitCodeOfExec } from "../../vm/vm-exec.ts";
import { agentOrSshOptions, connectSshTo, refuseProgramWithSsh } from "../../vm/vm-ssh.ts";

export const vmExec = defineCommand({
  summary: "Runs a command in a VM.",
  description:
    "The guest gets the words exactly as they are given; no shell interprets them. The exit code is the command's: 128 plus the signal if one ends it, 124 after --timeout, and 255 if the connection is lost. When `blixard vm exec` ends early, the command and all that it has started are killed. The command gets this trace in TRACEPARENT. Without Blixard's guest agent, it uses SSH, and needs what `blixard vm ssh` needs.",
  arguments: {
    vm: { ...vmArgument, description: "Name or ID of the VM, or name of a service of a Compose file." },
    command: { description: "The command and its arguments, after `--`.", variadic: true, forGuest: true },
  },
  options: {
    tty: flag("Give the command a terminal, for programs such as top.", { short: "t" }),
    env: variablesOption("Environment variable for the command."),
    workdir: textOption("DIRECTORY", "Working directory (default: that of a container image, or the user's home).", {
      short: "w",
    }),
    program: textOption("NAME", "Program of a VM with several, in whose root the command runs (default: main)."),
    timeout: option("DURATION", "Kill the command after this time (default: no limit).", durationMs),
    ...agentOrSshOptions,
  },
  examples: {
    "Run a command in the guest": "blixard vm exec web -- systemctl status nginx",
    "Pass standard input to a command": "blixard vm exec web -- tee notes.txt <notes.txt",
    "Open a shell as root": "blixard vm exec web -t -u root -- sh",
  },
  run: async (context, { vm, command }, { tty, env, workdir, program, timeout, ssh, ...options }) => {
    if (command.length === 0) usageError("there is no command to run", "Write it after `--`.");
    if (!ssh && options.identity === undefined) {
      const wanted = {
        arguments: [...command],
        environment: env,
        user: options.user ?? "",
        directory: workdir ?? "",
        program: program ?? "",
        ...(timeout ? { timeout: durationFromMs(timeout) } : {}),
      };
      const outcome = await execInGuest(context, vm, wanted, tty);
      if (outcome.kind !== "no-agent") return exitCodeOfExec(outcome, context.io);
    }
    refuseProgramWithSsh(program);
    const pairs = Object.entries(env).map(([name, value]) => `${name}=${value}`);
    const variables = pairs.length === 0 ? [] : ["env", ...pairs];
    const line = [...(workdir === undefined ? [] : [["cd", "--", workdir]]), [...variables, ...command]]
      .map(quoteWordsForShell)
      .join(" && ");
    const args = [tty ? "-t" : "-T", ...(await connectSshTo(vm, options, context, line)), "--", vm, line];
    if (!timeout) return { program: "ssh", args };
    return { program: "timeout", args: ["--foreground", String(timeout / 1000), "ssh", ...args] };
  },
});
