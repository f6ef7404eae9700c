/** Declares the role that one of our own programs has. `edge/main.ts` runs one role in each process. */
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";

export interface Role<Settings> {
  /** The daemon has changed the settings. */
  apply(settings: Settings): void;
  answer(question: string): unknown;
  /** The program is no longer wanted, and no other process takes over. */
  remove?(): Promise<void>;
  /** Another process has taken over. */
  finish?(): Promise<void>;
}

export interface RoleHost {
  readonly clock: Clock;
  readonly tasks: Tasks;
}
