/** Questions to a program: one line of JSON in each direction, on a Unix socket in its directory. */
import { once } from "node:events";
import { connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { matchJson, parseJson } from "#base/json.ts";
import { unlessAborted } from "#base/waiting.ts";
import { ForeignFolder } from "#process/foreign-folder.ts";
import { listenAtPath } from "#process/child-listener.ts";
import { readLines } from "#process/line-splitter.ts";

const questionSchema = z.union([
  /** Read the journal, and answer with the status. */
  z.object({ kind: z.literal("status") }),
  /** Does the proxy reach one of its VMs? */
  z.object({ kind: z.literal("reach") }),
]);
export type Question = z.output<typeof questionSchema>;

export const statusSchema = z.object({
  /** The time at which the program began to count. */
  startTimeMs: z.number(),
  counts: z.record(z.string(), z.number()),
  problems: z.array(z.string().check(z.maxLength(1000))).check(z.maxLength(10)),
});
export type ProgramStatus = z.output<typeof statusSchema>;

const SOCKET_NAME = "socket";
const QUESTIONS_DESCRIPTOR = 3;
const MAXIMUM_LINE_BYTES = 4 << 20;

/** @param start gives the socket to the program as `QUESTIONS_DESCRIPTOR`, before it waits for anything */
export function listenForQuestions<T>(dir: string, start: (descriptor: number) => T): T {
  // Only the daemon and the programs of the same network can reach the directory.
  return listenAtPath(join(dir, SOCKET_NAME), start, { mode: 0o666 });
}

/** `answer` gets a signal that is aborted when the caller has left. */
export async function serveQuestions(
  answer: (question: Question, signal: AbortSignal) => Promise<unknown>,
): Promise<Server> {
  const server = createServer((socket) => {
    const left = new AbortController();
    readLines(socket, MAXIMUM_LINE_BYTES, (line) => {
      const question = matchJson(questionSchema, line);
      if (question === undefined) return void socket.destroy();
      answer(question, left.signal).then(
        (value) => socket.end(`${JSON.stringify(value ?? null)}\n`),
        () => socket.destroy(),
      );
    });
    socket.on("error", () => {}).on("close", () => left.abort());
  });
  await once(server.listen({ fd: QUESTIONS_DESCRIPTOR }), "listening");
  return server;
}

/**
 * The answer is checked, because programs read what guests send.
 * @throws BlixardError TOOL_FAILED; errors of the socket; the reason of `signal`
 */
export async function askProgram<Schema extends z.ZodMiniType>(
  dir: string,
  question: Question,
  schema: Schema,
  signal: AbortSignal,
): Promise<z.output<Schema>> {
  const refuse = (problem: string) => new BlixardError("TOOL_FAILED", `the program's answer is not usable: ${problem}`);
  await using folder = await ForeignFolder.open(dir);
  await using found = await folder.findSocket(SOCKET_NAME);
  // A short path: that of a socket may have at most 107 bytes.
  const socket = connect(`/proc/self/fd/${found.fd}`);
  try {
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    readLines(socket, MAXIMUM_LINE_BYTES, resolve);
    socket.on("error", reject).on("close", () => reject(refuse("it is empty")));
    socket.write(`${JSON.stringify(question)}\n`);
    return parseJson(schema, await unlessAborted(promise, signal), refuse);
  } finally {
    socket.destroy();
  }
}
