/** Entry: arguments → run, nothing else. */
import { createProcessIo } from "#cli/io.ts";
import { runCli } from "#cli/run-cli.ts";

const io = createProcessIo();
runCli(process.argv.slice(2), io).then(io.exit, (error: unknown) => {
  // `runCli` reports the errors of commands, so this is a bug. Node.js prints it, and exits.
  throw error;
});
