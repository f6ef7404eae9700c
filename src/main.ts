/** Entry: arguments → run, nothing else. */
import { createProcessIo } from "#cli/io.ts";
import { runCli } from "#cli/run-cli.ts";

const io = createProcessIo();
void runCli(process.argv.slice(2), io).then(io.exit);
