/** Asks a program at its Unix socket. */
import { closeSync, openSync } from "node:fs";
import { connect } from "node:net";
import { BlixardError } from "#base/errors.ts";
import { O_PATH } from "./foreign-folder.ts";

export interface Question {
  readonly text: string;
  /** The program keeps the connection open until our side of it is closed. */
  readonly closesInput?: boolean;
  /** The program reads what strangers send, so its answers have a limit too. */
  readonly maximumAnswerBytes: number;
}

/**
 * Returns the lines that the program writes until it closes the connection.
 * @param program its name, for messages
 * @throws BlixardError TOOL_FAILED, which never contains the question, because that may have a key
 */
export async function askSocket(
  program: string,
  socketPath: string,
  { text, closesInput = false, maximumAnswerBytes }: Question,
  signal: AbortSignal,
): Promise<string> {
  try {
    using opened = new DisposableStack();
    // A slow disk can hold all threads of the pool. A program that works would then seem to hang, and be ended.
    const found = opened.adopt(openSync(socketPath, O_PATH), closeSync);
    // A short path: that of a socket may have at most 107 bytes.
    const socket = connect({ path: `/proc/self/fd/${found}`, signal }).setEncoding("latin1");
    if (closesInput) socket.end(text);
    else socket.write(text);
    let answer = "";
    for await (const chunk of socket) {
      answer += String(chunk);
      if (answer.length > maximumAnswerBytes) throw new BlixardError("TOOL_FAILED", "the answer is too long");
    }
    if (!answer.endsWith("\n")) throw new BlixardError("TOOL_FAILED", "the answer is not complete");
    return answer.trim();
  } catch (cause) {
    throw new BlixardError("TOOL_FAILED", `${program} does not answer`, { cause });
  }
}
