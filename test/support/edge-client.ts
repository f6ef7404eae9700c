/** Runs the steady client of edge-client-main.ts, and collects its answers. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { EdgeClientOptions } from "./edge-client-main.ts";
import { waitFor } from "./wait-for.ts";

/** @param prefix a command that enters the network of a machine */
export function startEdgeClient(prefix: readonly string[], options: EdgeClientOptions) {
  const [program, ...args] = [...prefix, process.execPath, join(import.meta.dirname, "edge-client-main.ts")];
  const child = spawn(program, [...args, JSON.stringify(options)], { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(child, "close");
  const answers: string[] = [];
  createInterface({ input: child.stdout }).on("line", (line) => answers.push(line));
  return {
    answers,
    /** Waits for a further answer of this VM at each URL. */
    async hears(vmName: string): Promise<void> {
      const start = answers.length + 1;
      for (const url of options.urls) {
        await waitFor(`${vmName} at ${url}`, () => answers.includes(`${url} ${vmName}`, start)).catch(
          (cause: unknown) => {
            throw new Error(`the last answers were: ${answers.slice(-8).join(", ")}`, { cause });
          },
        );
      }
    },
    async [Symbol.asyncDispose](): Promise<void> {
      child.stdin.end();
      await ended;
    },
  };
}
