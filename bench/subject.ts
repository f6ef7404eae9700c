/**
 * Each compared implementation runs in its own process, so that none pays for another's garbage collection. The
 * processes get commands to begin and end, and respond with figures.
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";

export interface Subject extends Disposable {
  /** Sends a word and resolves with the response. */
  ask(word: string): Promise<unknown>;
}

/** Starts `script` from this folder. Resolves with its first message when it is ready. */
export async function startSubject(
  script: string,
  kind: string,
  nodeFlags: readonly string[] = process.execArgv,
): Promise<{ subject: Subject; ready: unknown }> {
  const child = fork(join(import.meta.dirname, script), [kind], { execArgv: [...nodeFlags] });
  const subject: Subject = {
    async ask(word) {
      const answer = answerOf(child);
      child.send(word);
      return await answer;
    },
    [Symbol.dispose]: () => void child.kill("SIGKILL"),
  };
  return { subject, ready: await answerOf(child) };
}

async function answerOf(child: ChildProcess): Promise<unknown> {
  const answered = new AbortController();
  const { signal } = answered;
  const ended = once(child, "exit", { signal }).then(() => {
    throw new Error("the process that is measured has ended");
  });
  ended.catch(() => undefined);
  try {
    const message: unknown[] = await Promise.race([once(child, "message", { signal }), ended]);
    return message[0];
  } finally {
    answered.abort();
  }
}

/** In the subject's process: reports that it is ready, then responds to each word. Ends with its parent. */
export function serveParent(ready: unknown, answer: (word: unknown) => unknown): void {
  const send = (message: unknown): void => void process.send?.(message);
  process.on("message", (word) => {
    Promise.try(answer, word).then(send, (error: unknown) => {
      process.stderr.write(`${String(error)}\n`);
      process.exit(1);
    });
  });
  process.on("disconnect", () => process.exit(0));
  send(ready);
}
