/** Questions to a program: a word, and one line of JSON as the answer, on a Unix socket in the folder of its process. */
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import type * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { parseJson } from "#base/json.ts";
import { unlessAborted } from "#base/waiting.ts";
import { O_PATH } from "#process/foreign-folder.ts";
import { readLines } from "#process/line-splitter.ts";

export const SOCKET_NAME = "socket";
/** This link in a program's directory leads to the folder of the process that serves. */
export const SERVING_NAME = "serving";
export const SETTINGS_NAME = "settings.json";

const QUESTIONS_DESCRIPTOR = 3;
const MAXIMUM_QUESTION_BYTES = 64;
const MAXIMUM_ANSWER_BYTES = 8 * 2 ** 20;

export async function serveQuestions(answer: (question: string) => unknown): Promise<void> {
  const server = createServer((socket) => {
    readLines(socket, MAXIMUM_QUESTION_BYTES, (line) => socket.end(`${JSON.stringify(answer(line) ?? null)}\n`));
    socket.on("error", () => {});
  });
  await once(server.listen({ fd: QUESTIONS_DESCRIPTOR }), "listening");
}

/**
 * The answer is checked, because programs read what strangers send. The answer to `ping` is null.
 * @throws BlixardError TOOL_FAILED; errors of the socket; the reason of `signal`
 */
export async function askProgram<Schema extends z.ZodMiniType>(
  processDir: string,
  question: "ping" | "status" | "flows",
  schema: Schema,
  signal: AbortSignal,
): Promise<z.output<Schema>> {
  const refuse = (problem: string) => new BlixardError("TOOL_FAILED", `the program's answer is not usable: ${problem}`);
  const found = openSync(join(processDir, SOCKET_NAME), O_PATH);
  // A short path: that of a socket may have at most 107 bytes.
  const socket = connect(`/proc/self/fd/${found}`);
  try {
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    readLines(socket, MAXIMUM_ANSWER_BYTES, resolve);
    socket.on("error", reject).on("close", () => resolve(""));
    socket.write(`${question}\n`);
    return parseJson(schema, await unlessAborted(promise, signal), refuse);
  } finally {
    socket.destroy();
    closeSync(found);
  }
}
