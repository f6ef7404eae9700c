/** `blixard compose exec` and `cp` */
import { posix } from "node:path";
import { flag } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { allLinksOption, copyByAgent } from "../../vm/copy-by-agent.ts";
import { parseCopyPath } from "../../vm/vm-ssh.ts";
import { commandOptions, guestWords, runInGuest } from "./guest-command.ts";
import { findService, openStack } from "./open-stack.ts";
import { accepted, defineComposeCommand, indexOption, refused, serviceArgument } from "./options.ts";
import { requireRunning } from "./replicas.ts";

export const composeExec = defineComposeCommand({
  summary: "Runs a command in a service that runs.",
  description:
    "Options come before the service. The command gets a terminal if you have one. The exit code is the command's, or 255 if the connection is lost.",
  arguments: {
    service: serviceArgument,
    command: { description: "The command and its arguments.", variadic: true, forGuest: true },
  },
  options: {
    ...commandOptions,
    index: indexOption,
    privileged: accepted(flag("Root has all rights in a VM.")),
  },
  examples: {
    "Open a shell": "blixard compose exec web sh",
    "Load a dump": "blixard compose exec -T db psql -U postgres <dump.sql",
  },
  hasOptionsFirst: true,
  async run(context, { service: name, command }, options) {
    const words = guestWords(command);
    if (words.length === 0) usageError("there is no command to run", "Write it after the name of the service.");
    await using stack = await openStack(context, options, [name]);
    const [replica] = requireRunning(findService(stack, name), options.index);
    return await runInGuest(stack.context, { vm: replica.name, program: replica.service.program }, words, options);
  },
});

export const composeCp = defineComposeCommand({
  summary: "Copies a file or a folder into a service, or out of it.",
  description:
    "It copies as root, into every replica, or out of the first. What is not in a volume is lost when a replica is replaced.",
  arguments: {
    source: { description: "SERVICE:PATH, or a path of this machine.", complete: "file" },
    target: { description: "A path of this machine, or SERVICE:PATH.", complete: "file" },
  },
  options: {
    index: indexOption,
    allLinks: allLinksOption,
    followLink: accepted(flag("A source that is a link is always followed.", { short: "L" })),
    archive: refused("owners are not copied", "Pipe tar through `blixard compose exec -T`.", { short: "a" }),
    all: refused("the VMs of `run` belong to no service", "Use `blixard vm cp` for them."),
  },
  examples: {
    "Fetch a report": "blixard compose cp web:/app/report.xml .",
    "Copy a folder into a volume": "blixard compose cp ./media web:/app/uploads",
  },
  async run(context, paths, options) {
    if (paths.source === "-" || paths.target === "-")
      usageError("an archive cannot be the input or the output", "Pipe tar through `blixard compose exec -T`.");
    const [source, target] = [parseCopyPath(paths.source), parseCopyPath(paths.target)];
    const name = source.vm ?? target.vm;
    if (name === undefined || (source.vm !== undefined && target.vm !== undefined))
      return usageError("exactly one of the paths must be in a service", "Write it as SERVICE:PATH.");
    await using stack = await openStack(context, options, [name]);
    const replicas = requireRunning(findService(stack, name), options.index);
    const direction = target.vm === undefined ? "out" : "in";
    let exitCode = 0;
    for (const { name: vm, service } of direction === "in" ? replicas : replicas.slice(0, 1)) {
      const code = await copyByAgent(stack.context, {
        ...{ vm, direction, user: "0", program: service.program, keepsAllLinks: options.allLinks },
        sources: [direction === "out" ? fromRoot(source.path) : source.path],
        target: direction === "in" ? fromRoot(target.path) : target.path,
      });
      exitCode ||= code;
    }
    return exitCode;
  },
});

/** In Docker, a relative path does not begin in the working directory. A final `/.` has a meaning, so it stays. */
function fromRoot(path: string): string {
  return posix.isAbsolute(path) ? path : `/${path}`;
}
