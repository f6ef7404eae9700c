/** Declares the role that a program of a network has. `edge/main.ts` runs one role in each process. */
import type { Question } from "./control-socket.ts";

export interface Role<Value> {
  /** An entry of the journal has changed. Undefined: it is gone. */
  set(key: string, value: Value | undefined): void;
  /** Called once, after the journal was read. */
  start(): Promise<void>;
  status(): { readonly counts: Readonly<Record<string, number>>; readonly problems: readonly string[] };
  answer?(question: Question, signal: AbortSignal): Promise<unknown>;
  /** A newer program takes over. Closes the ports at once, and resolves when the work in progress is done. */
  handOver?(): Promise<void>;
  /** The program is no longer wanted. */
  remove?(): Promise<void>;
}

export const JOURNAL_NAME = "journal";
