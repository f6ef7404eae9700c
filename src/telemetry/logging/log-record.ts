import type { TraceContext } from "#base/trace-context.ts";
import type { AttributeValue, LogLevel } from "../port.ts";

/** A log record that is safe to show: limited in size and without secrets, but not escaped yet. */
export interface LogRecord {
  /** Unix time in ms. */
  readonly timeMs: number;
  readonly level: LogLevel;
  readonly message: string;
  readonly attributes: Readonly<Record<string, AttributeValue>>;
  /** Name of a registry event. */
  readonly eventName?: string;
  readonly error?: LoggedError;
  /** The active span. */
  readonly context?: TraceContext;
}

export interface LoggedError {
  /** `error.type`: our error code, a system error code, or the name of the class. */
  readonly type: string;
  /** Causes of the error, outermost first. */
  readonly message: string;
  readonly hint?: string;
  /** Only unexpected errors have a stack. */
  readonly stack?: string;
}

export type LogSink = (record: LogRecord) => void;
