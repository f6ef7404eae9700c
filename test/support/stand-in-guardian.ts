/** Entry point of a process that answers `hello` like a guardian: `stand-in-guardian.ts --socket=PATH --reply=JSON`. */
import { createServer } from "node:net";
import { parseArgs } from "node:util";

const { values } = parseArgs({ options: { socket: { type: "string" }, reply: { type: "string" } } });
createServer((socket) => socket.once("data", () => socket.write(`${values.reply}\n`))).listen(values.socket, () =>
  process.stdout.write("ready\n"),
);
