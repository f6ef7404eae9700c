// Runs `vm list` with the CommonJS program in its argument, and writes the compiled code beside each file that was loaded.
// `src/load-bundle.ts` reads it. Other commands need mostly the same functions. Code for all functions would be twice
// as large, and reading it takes longer than compiling the few that are missing.

import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Script } from "node:vm";
import { compileModule, runModules } from "#process/run-modules.ts";

/** A `ListVmsResponse` with one VM whose fields are not set. */
const RESPONSE = Uint8Array.of(0x0a, 0);

const server = createServer((_request, response) => {
  response.writeHead(200, { "content-type": "application/proto" }).end(RESPONSE);
});
await once(server.unref().listen(0, "127.0.0.1"), "listening");
const { port } = server.address() as AddressInfo;

const scripts = new Map<string, Script>();
process.on("exit", () => {
  for (const [file, script] of scripts) writeFileSync(`${file}.${process.arch}`, script.createCachedData());
});
const [program = ""] = process.argv.splice(2, Infinity, "vm", "list", "--endpoint", `http://127.0.0.1:${port}`);
runModules(program, (file) => scripts.getOrInsertComputed(file, compileModule));
