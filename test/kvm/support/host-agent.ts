/** Runs commands in a host through its QEMU guest agent, which needs neither the host's network nor encryption. */
import { once } from "node:events";
import { createConnection, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import type { CliResult } from "#test/support/test-node.ts";

interface Answer {
  readonly id?: string;
  readonly return?: unknown;
  readonly error?: { readonly desc: string };
}

interface ExecStatus {
  readonly exited: boolean;
  readonly exitcode?: number;
  readonly "out-data"?: string;
  readonly "err-data"?: string;
}

/** Each question costs the host some time, so the pauses between them grow. */
const LONGEST_PAUSE_MS = 1_000;

/** QEMU serves one connection at a time. */
export class HostAgent implements Disposable {
  readonly #socket: Socket;
  readonly #pending = new Map<string, PromiseWithResolvers<unknown>>();
  #lastId = 0;

  private constructor(socket: Socket) {
    this.#socket = socket;
    createInterface({ input: socket })
      .on("line", (line) => this.#settle(JSON.parse(line) as Answer))
      .on("error", () => socket.destroy());
    socket.on("close", () => {
      for (const { reject } of this.#pending.values()) reject(new Error("the host has ended"));
    });
  }

  /** Resolves when the agent answers, so also waits for a boot. */
  static async connect(path: string): Promise<HostAgent> {
    const socket = createConnection(path);
    await once(socket, "connect");
    const agent = new HostAgent(socket);
    // The host discards what arrives before its agent has started.
    const answered = (): Promise<boolean> => agent.#call("guest-ping").then(() => true);
    while (!(await Promise.race([answered(), delay(LONGEST_PAUSE_MS, false)])));
    return agent;
  }

  /** Runs a script with `sh -e` as root. */
  async run(script: string): Promise<CliResult> {
    const started = await this.#call("guest-exec", { path: "/bin/sh", arg: ["-ec", script], "capture-output": true });
    for (let pauseMs = 100; ; pauseMs = Math.min(1.5 * pauseMs, LONGEST_PAUSE_MS)) {
      await delay(pauseMs);
      const status = (await this.#call("guest-exec-status", started)) as ExecStatus;
      if (!status.exited) continue;
      const [stdout = "", stderr = ""] = [status["out-data"], status["err-data"]].map((data) =>
        Buffer.from(data ?? "", "base64").toString(),
      );
      return { exitCode: status.exitcode ?? 128, stdout, stderr };
    }
  }

  [Symbol.dispose](): void {
    this.#socket.destroy();
  }

  async #call(command: string, values: unknown = {}): Promise<unknown> {
    if (this.#socket.destroyed) throw new Error("the host has ended");
    // Answers to an earlier process can still arrive.
    const id = `${process.pid}-${++this.#lastId}`;
    const answer = Promise.withResolvers<unknown>();
    this.#pending.set(id, answer);
    this.#socket.write(`${JSON.stringify({ execute: command, arguments: values, id })}\n`);
    return answer.promise.finally(() => this.#pending.delete(id));
  }

  #settle({ id = "", return: value, error }: Answer): void {
    if (error === undefined) this.#pending.get(id)?.resolve(value);
    else this.#pending.get(id)?.reject(new Error(`the agent of the host refused: ${error.desc}`));
  }
}
