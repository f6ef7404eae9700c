/**
 * Records exceptions as log records that belong to the span that they ended. Source: semantic conventions 1.45,
 * "Exceptions in logs" and "Recording errors".
 *
 *   span fails with an error ─→ recorded already? a user's mistake? ─→ log record `….exception`
 *                                                              └─→ span event, where no logs leave
 *
 * Each error is recorded once, by the first span that it ends, even if it passes through others or is wrapped. User
 * errors are normal responses, not exceptions.
 */
import { dbClientOperationException, exception, rpcServerCallException } from "#gen/telemetry/events.ts";
import { dbClient, rpcServer } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { LoggedError, LogRecord } from "../logging/log-record.ts";
import type { LoggerRuntime } from "../logging/logger.ts";
import type { EventDescriptor, SpanDescriptor } from "../port.ts";
import type { ExceptionSignal } from "../telemetry-options.ts";
import { errorMessageOf, errorTypeOf } from "../error-attributes.ts";

export interface ExceptionsOptions {
  /** Default `logs`. While no logs are exported, also span events. */
  readonly signal: ExceptionSignal | undefined;
  /** Returns whether a destination accepts log records now. */
  readonly logsLeave: () => boolean;
  /** Receives a log record. */
  readonly emit: (record: LogRecord) => unknown;
  /** Unix time in ms. */
  readonly now: () => number;
}

export interface Exceptions {
  /** Records the error that ended a span. Returns attributes for a span event, if one is needed. */
  record(error: unknown, span: FailedSpan): Readonly<Record<string, string>> | undefined;
  /** The error has been logged, so no span records it again. */
  note(error: unknown): void;
}

export interface FailedSpan {
  readonly descriptor: SpanDescriptor;
  readonly name: string;
  readonly context: TraceContext;
}

/** Name of the span event. Source: semantic conventions, "Exceptions on spans". */
export const EXCEPTION_EVENT = exception.name;

const MAXIMUM_MESSAGE_LENGTH = 4_096;
const MAXIMUM_STACK_LENGTH = 8_192;
const MAXIMUM_CAUSES = 16;

export function createExceptions(options: ExceptionsOptions): Exceptions {
  const recorded = new WeakSet<Error>();

  return {
    record(error, span) {
      if (!(error instanceof Error) || !isException(error)) return undefined;
      const chain = chainOf(error);
      const isNew = !chain.some((one) => recorded.has(one));
      for (const one of chain) recorded.add(one);
      if (!isNew) return undefined;
      const logged = describe(error);
      if (options.signal !== "span_events") options.emit(toLogRecord(logged, span, options.now()));
      const onSpan = options.signal === undefined ? !options.logsLeave() : options.signal !== "logs";
      return onSpan ? toEventAttributes(logged) : undefined;
    },
    note(error) {
      if (error instanceof Error) for (const one of chainOf(error)) recorded.add(one);
    },
  };
}

/** An error that is logged explicitly needs no other record. */
export function notingExceptions(logger: LoggerRuntime, exceptions: Pick<Exceptions, "note">): LoggerRuntime {
  return {
    ...logger,
    warn(message, attributes, error) {
      logger.warn(message, attributes, error);
      if (error !== undefined && logger.passes("warn")) exceptions.note(error);
    },
    error(message, attributes, error) {
      logger.error(message, attributes, error);
      if (error !== undefined && logger.passes("error")) exceptions.note(error);
    },
  };
}

/** Excludes user errors and cancellations. */
function isException(error: Error): boolean {
  return error instanceof BlixardError ? error.fault !== "user" : error.name !== "AbortError";
}

/** The error and its causes. */
function chainOf(error: Error): Error[] {
  const chain: Error[] = [];
  for (let one: unknown = error; one instanceof Error && chain.length < MAXIMUM_CAUSES; one = one.cause) {
    if (chain.includes(one)) break;
    chain.push(one);
  }
  return chain;
}

function describe(error: Error): LoggedError {
  // Errors of operators are fixed in the configuration, so the code position does not help.
  const hasStack = !(error instanceof BlixardError) || error.fault === "system";
  const hint = error instanceof BlixardError ? error.hint : undefined;
  return {
    type: errorTypeOf(error),
    message: errorMessageOf(error).slice(0, MAXIMUM_MESSAGE_LENGTH).toWellFormed(),
    ...(hint === undefined ? {} : { hint }),
    ...(hasStack && error.stack !== undefined
      ? { stack: error.stack.slice(0, MAXIMUM_STACK_LENGTH).toWellFormed() }
      : {}),
  };
}

function toLogRecord(error: LoggedError, { descriptor, name, context }: FailedSpan, timeMs: number): LogRecord {
  const { name: eventName, severity } = eventOf(descriptor);
  return {
    timeMs,
    level: severity,
    message: `${name} failed: ${error.message}`,
    attributes: {},
    eventName,
    error,
    context,
  };
}

function eventOf(descriptor: SpanDescriptor): EventDescriptor {
  if (descriptor.name === rpcServer.name) return rpcServerCallException;
  return descriptor.name === dbClient.name ? dbClientOperationException : exception;
}

function toEventAttributes({ type, message, stack }: LoggedError): Record<string, string> {
  return {
    "exception.type": type,
    "exception.message": message,
    ...(stack === undefined ? {} : { "exception.stacktrace": stack }),
  };
}
