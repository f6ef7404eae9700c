/** Entry: arguments → run, nothing else. */
import { createProcessIo } from "#cli/io.ts";
import { runCli } from "#cli/run-cli.ts";

const io = createProcessIo();
// An error here is a bug, which Node.js reports.
// oxlint-disable-next-line typescript/no-floating-promises
runCli(process.argv.slice(2), io).then(io.exit);
