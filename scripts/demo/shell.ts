// `npm run demo -- --shell`: a shell on one node of the demo, for a user who has only one machine.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { delimiter, dirname } from "node:path";
import { type DemoNode, environment, LAUNCHER } from "./demo-node.ts";

/** Resolves with the shell's exit code. */
export async function runShell(node: DemoNode, signal: AbortSignal): Promise<number> {
  console.log(`
This shell is on ${node.name}, which has no way to the internet. Try \`blixard node list\`.
For the web console, run this in another terminal: bin/blixard ui --data-dir ${node.dataDirectory}
\`exit\` ends the cluster, and deletes all its data.
`);
  // Entering a namespace changes the working directory.
  const [program, ...args] = [...node.machine.prefix, "env", "--chdir", process.cwd(), "bash", "--norc"];
  const env = {
    ...environment,
    PATH: [dirname(LAUNCHER), environment["PATH"]].join(delimiter),
    PS1: String.raw`${node.name}:\w\$ `,
    BLIXARD_DATA_DIR: node.dataDirectory,
    BACKUP_ROOT: node.backupRoot,
  };
  const shell = spawn(program, args, { env, stdio: "inherit", signal, killSignal: "SIGHUP" });
  await once(shell, "exit");
  return shell.exitCode ?? 1;
}
