/** `blixard vm cp` */
import { existsSync, statSync } from "node:fs";
import { BlixardError } from "#base/errors.ts";
import { quoteWordsForShell } from "#base/shell-words.ts";
import { defineCommand, flag, textOption } from "../../command.ts";
import { allLinksOption, type Copy, copyByAgent } from "../../vm/copy-by-agent.ts";
import { lacksAgent } from "../../vm/vm-exec.ts";
import { copyOutBySsh } from "../../vm/copy-out-by-ssh.ts";
import { sendFolder } from "../../vm/copy-folder.ts";
import type { Successor } from "../../io.ts";
import { usageError } from "../../usage-error.ts";
import {
  agentOrSshOptions,
  connectSshTo,
  type CopyPath,
  parseCopyPath,
  refuseProgramWithSsh,
} from "../../vm/vm-ssh.ts";

export const vmCp = defineCommand({
  summary: "Copies files and folders into a VM, or out of it.",
  description:
    "Paths in a VM are written as VM:PATH. Write ./ before a path of this machine that has a colon. A relative path in a VM starts where `blixard vm exec` does. Folders are copied with all they contain; links in them stay links. Links that lead out of a copy from a guest are left out. As with cp, a target that is a link is followed, and a file that exists keeps its owner and mode. A file changes only when all its content has arrived, and gets the modification time of its source. Without Blixard's guest agent, it uses SSH, and needs what `blixard vm ssh` needs.",
  arguments: {
    paths: {
      description: "What to copy, and last where to. Several files or folders are copied into an existing folder.",
      variadic: true,
      complete: "file",
    },
  },
  options: {
    recursive: flag("Has no effect: folders are always copied whole.", { short: "r" }),
    allLinks: allLinksOption,
    program: textOption("NAME", "Program of a VM with several, whose files are meant (default: main)."),
    ...agentOrSshOptions,
  },
  examples: {
    "Copy a folder into the guest": "blixard vm cp ./site web:/srv/www",
    "Copy a file out of the guest": "blixard vm cp web:/var/log/syslog .",
    "Copy several files and a folder": "blixard vm cp *.html images web:/srv/www/",
  },
  run: async (context, { paths }, options) => {
    const given = paths.map(parseCopyPath);
    const sources = given.slice(0, -1);
    const target = given.at(-1);
    if (target === undefined || sources.length === 0)
      return usageError("there is nothing to copy, or no place for it", "Write what to copy, and then where to.");
    const vm = chooseVm(sources, target);
    const folders = target.vm === undefined ? [] : sources.filter(isFolder);
    const copy: Copy = {
      vm,
      user: options.user ?? "",
      program: options.program,
      direction: target.vm === undefined ? "out" : "in",
      sources: sources.map(({ path }) => path),
      target: target.path,
      keepsAllLinks: options.allLinks,
    };
    if (!options.ssh && options.identity === undefined) {
      try {
        return await copyByAgent(context, copy);
      } catch (error) {
        if (!lacksAgent(error)) throw error;
      }
    }
    refuseProgramWithSsh(options.program);
    const ssh = await connectSshTo(vm, options, context);
    if (copy.direction === "out") return copyOutBySsh(context, copy, ssh);
    // Below a folder that does not exist, nothing can be created.
    const into = sources.length === 1 ? target : { ...target, path: `${target.path || "."}/.` };
    const end = scpPath(into);
    const files = sources.filter((each) => !folders.includes(each)).map(scpPath);
    return inTurn([
      ...(files.length === 0 ? [] : [{ program: "scp", args: [...ssh, "--", ...files, end] }]),
      ...folders.map((each) => sendFolder({ vm, path: into.path, source: scpPath(each), target: end }, ssh)),
    ]);
  },
});

/** The VM to or from which everything is copied. @throws BlixardError USAGE */
function chooseVm(sources: readonly CopyPath[], target: CopyPath): string {
  const [from, ...others] = new Set(sources.map(({ vm }) => vm));
  const colon = explainColon([...sources, target]);
  if (others.length > 0)
    usageError("the files are on several machines", `Copy those of one machine at a time. ${colon}`);
  if (from !== undefined && target.vm !== undefined)
    usageError("all paths are in VMs", `Copy to this machine first. ${colon}`);
  return from ?? target.vm ?? usageError("no path is in a VM", "Write VM:PATH for one of them.");
}

/** Names the path that most likely is a file of this machine. */
function explainColon(paths: readonly CopyPath[]): string {
  const remote = paths.filter(({ vm }) => vm !== undefined).map(scpPath);
  const path = remote.find((each) => existsSync(each)) ?? remote[0];
  return `If ${path} is a file of this machine, write ./${path}.`;
}

/** @throws BlixardError FILE_UNUSABLE */
function isFolder({ path }: CopyPath): boolean {
  const facts = statSync(path, { throwIfNoEntry: false });
  if (facts !== undefined) return facts.isDirectory();
  throw new BlixardError("FILE_UNUSABLE", `there is no file ${path}`, { hint: "Check the path." });
}

/** Runs one program after the other, also after a failure, as scp does. */
function inTurn(programs: readonly Successor[]): Successor {
  const [only, ...others] = programs;
  if (only !== undefined && others.length === 0) return only;
  const lines = programs.map(({ program, args }) => `${quoteWordsForShell([program, ...args])} || code=$?`);
  return { program: "sh", args: ["-c", ["code=0", ...lines, "exit $code"].join("\n")] };
}

/** Makes a local path unambiguous: scp interprets a colon before the first slash as a host. */
function scpPath({ vm, path }: CopyPath): string {
  return vm !== undefined ? `${vm}:${path}` : path.startsWith("/") ? path : `./${path}`;
}
