/**
 * The logger creates safe records and passes them to its sinks (stderr and OTLP).
 *
 * It never throws, adds the active span, and drops messages that repeat too often, which it reports. The level can
 * change at run time. Attributes that are not in the registry are removed, counted, and reported once. Audit events
 * ignore the level and the rate limit; otherwise, someone who can change the level could hide their actions.
 */
import { audit } from "#gen/telemetry/events.ts";
import { BlixardError } from "#base/errors.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { plainValue } from "../plain-value.ts";
import type { Attributes, AttributeValue, Logger, LogLevel } from "../port.ts";
import { errorMessageOf, errorTypeOf } from "../error-attributes.ts";
import type { LoggedError, LogRecord, LogSink } from "./log-record.ts";
import { createMessageRateLimit, type MessageRateLimitOptions } from "./message-rate-limit.ts";

export interface LoggerOptions {
  readonly level: LogLevel;
  readonly sinks: readonly LogSink[];
  /** Unix time in ms. */
  readonly now: () => number;
  readonly activeContext: () => TraceContext | undefined;
  readonly rateLimit?: MessageRateLimitOptions;
  /** Attributes that the current context adds to each record. */
  readonly contextAttributes?: (context: TraceContext) => Readonly<Record<string, string>>;
  /** Adds the project to each record about a VM. */
  readonly projectOfVm?: (vmId: string) => string | undefined;
  /** Default: any. */
  readonly isKnownAttribute?: (key: string) => boolean;
  readonly limits?: { readonly attributeCount?: number; readonly attributeValueLength?: number } | undefined;
  readonly onDropped?: (what: LogDrop, count: number) => void;
}

/** The logger drops either attributes or repeated records. */
export type LogDrop = "attributes" | "records";

export interface LoggerRuntime extends Logger {
  setLevel(level: LogLevel): void;
  level(): LogLevel;
  /** Returns whether records of this level are logged. */
  passes(level: LogLevel): boolean;
  /** Logs a summary of dropped messages that were not reported yet. */
  flush(): void;
}

const LEVEL_RANK: Readonly<Record<LogLevel, number>> = { debug: 0, info: 1, warn: 2, error: 3 };
const MAXIMUM_MESSAGE_LENGTH = 8_192;
const MAXIMUM_VALUE_LENGTH = 4_096;
const MAXIMUM_ATTRIBUTES = 64;
/** Maximum number of unknown attributes to report. Further ones are only counted. */
const MAXIMUM_NAMED_ATTRIBUTES = 100;
const MAXIMUM_KEY_LENGTH = 128;
const DEFAULT_RATE_LIMIT: MessageRateLimitOptions = { windowMs: 10_000, messagesPerWindow: 20, maximumKinds: 1_000 };
/** Number of dropped messages of this kind. */
const SUPPRESSED_KEY = "blixard.telemetry.item_count";

export function createLogger(options: LoggerOptions): LoggerRuntime {
  const limit = createMessageRateLimit(options.rateLimit ?? DEFAULT_RATE_LIMIT);
  const toPlainAttributes = createAttributeFilter(options, emit);
  let minimum: LogLevel = options.level;

  function emit(record: LogRecord): void {
    for (const sink of options.sinks) {
      try {
        sink(record);
      } catch {
        // An error in one sink must not affect the others or the caller.
      }
    }
  }

  function emitSuppressed(timeMs: number, untilMs: number): void {
    for (const { kind, suppressed } of limit.takeUnreported(untilMs)) {
      emit({
        timeMs,
        level: "warn",
        message: `dropped messages that repeat: ${kind}`,
        attributes: { [SUPPRESSED_KEY]: suppressed },
      });
    }
  }

  function log(level: LogLevel, message: string, attributes?: Attributes, error?: unknown, eventName?: string): void {
    const isAudit = eventName === audit.name;
    if (!isAudit && !passes(level)) return;
    try {
      const timeMs = options.now();
      const kind = message.slice(0, MAXIMUM_VALUE_LENGTH);
      const { pass, suppressed } = isAudit ? { pass: true, suppressed: 0 } : limit.admit(kind, timeMs);
      emitSuppressed(timeMs, timeMs);
      if (!pass) {
        options.onDropped?.("records", 1);
        return;
      }
      const context = options.activeContext();
      const vmId = attributes?.["blixard.vm.id"];
      const project = typeof vmId === "string" ? { "blixard.project.name": options.projectOfVm?.(vmId) } : undefined;
      const all = { ...(context && options.contextAttributes?.(context)), ...project, ...attributes };
      emit({
        timeMs,
        level,
        message: cut(message, MAXIMUM_MESSAGE_LENGTH),
        attributes: { ...toPlainAttributes(all, timeMs), ...(suppressed > 0 ? { [SUPPRESSED_KEY]: suppressed } : {}) },
        ...(eventName === undefined ? {} : { eventName }),
        ...(error === undefined ? {} : { error: toLoggedError(error) }),
        ...(context === undefined ? {} : { context }),
      });
    } catch {
      // Throwing getters, a broken clock: logging must never fail.
    }
  }

  function passes(level: LogLevel): boolean {
    return LEVEL_RANK[level] >= LEVEL_RANK[minimum];
  }

  return {
    debug: (message, attributes) => log("debug", message, attributes),
    info: (message, attributes) => log("info", message, attributes),
    warn: (message, attributes, error) => log("warn", message, attributes, error),
    error: (message, attributes, error) => log("error", message, attributes, error),
    event: (descriptor, message, attributes) =>
      log(descriptor.severity, message, attributes, undefined, descriptor.name),
    setLevel: (level) => void (minimum = level),
    level: () => minimum,
    passes,
    flush: () => emitSuppressed(options.now(), Number.POSITIVE_INFINITY),
  };
}

/** The result keeps the attributes that the registry knows, within the limits. */
function createAttributeFilter(options: LoggerOptions, emit: LogSink) {
  const maximumAttributes = options.limits?.attributeCount ?? MAXIMUM_ATTRIBUTES;
  const valueLimit = options.limits?.attributeValueLength;
  // A configured limit is exact. The default limit reports what it removed.
  const shorten = (text: string): string =>
    valueLimit === undefined ? cut(text, MAXIMUM_VALUE_LENGTH) : text.slice(0, valueLimit).toWellFormed();
  const named = new Set<string>();

  /** This is a bug in Blixard, which the log makes visible. */
  function nameOnce(key: string, timeMs: number): void {
    if (named.has(key) || named.size >= MAXIMUM_NAMED_ATTRIBUTES) return;
    named.add(key);
    const message = `the attribute ${key.slice(0, MAXIMUM_KEY_LENGTH)} is not in the registry and is left out of log records`;
    emit({ timeMs, level: "warn", message, attributes: {} });
  }

  return (attributes: Attributes, timeMs: number): Record<string, AttributeValue> => {
    const plain: Record<string, AttributeValue> = {};
    let kept = 0;
    let dropped = 0;
    for (const [key, value] of Object.entries(attributes)) {
      if (value === undefined) continue;
      const isKnown = options.isKnownAttribute?.(key) ?? true;
      if (!isKnown) nameOnce(key, timeMs);
      if (!isKnown || kept >= maximumAttributes) {
        dropped++;
        continue;
      }
      const safe = plainValue(value);
      plain[key] = typeof safe === "string" ? shorten(safe) : safe;
      kept++;
    }
    if (dropped > 0) options.onDropped?.("attributes", dropped);
    return plain;
  };
}

function toLoggedError(error: unknown): LoggedError {
  const unexpected = error instanceof Error && (!(error instanceof BlixardError) || error.code === "INTERNAL");
  return {
    type: errorTypeOf(error),
    message: cut(errorMessageOf(error), MAXIMUM_VALUE_LENGTH),
    ...(error instanceof BlixardError && error.hint !== undefined ? { hint: error.hint } : {}),
    ...(unexpected && error.stack !== undefined ? { stack: cut(error.stack, MAXIMUM_MESSAGE_LENGTH) } : {}),
  };
}

function cut(text: string, maximumLength: number): string {
  return text.length <= maximumLength
    ? text
    : `${text.slice(0, maximumLength).toWellFormed()}… (${text.length} characters)`;
}
