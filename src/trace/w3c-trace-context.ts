/**
 * The headers `traceparent` and `tracestate`. They also travel in records of the store and in a guest's fw_cfg.
 * Source: W3C Trace Context Level 2.
 */
import type { TraceContext } from "#base/trace-context.ts";

const TRACEPARENT = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;
const MAXIMUM_TRACEPARENT_LENGTH = 512;

/** Key in Level 2, which has no special format for tenants. */
const STATE_KEY = /^[a-z0-9][_0-9a-z\-*/@]{0,255}$/;
const STATE_VALUE = /^[\x20-\x2b\x2d-\x3c\x3e-\x7e]{0,255}[\x21-\x2b\x2d-\x3c\x3e-\x7e]$/;
const MAXIMUM_STATE_MEMBERS = 32;
const MAXIMUM_STATE_LENGTH = 512;
/** Members above this length are removed first if the header is too long. */
const LONG_STATE_MEMBER_LENGTH = 128;
/** A longer header is ignored. */
const EXAMINED_STATE_LENGTH = 16_384;

/**
 * Parses a `traceparent` (and `tracestate`) header. Undefined if it is malformed: this starts a new trace and never
 * fails a request.
 */
export function parseTraceparent(traceparent: string, traceState?: string): TraceContext | undefined {
  if (traceparent.length > MAXIMUM_TRACEPARENT_LENGTH) return undefined;
  const match = TRACEPARENT.exec(traceparent.trim());
  if (match === null) return undefined;
  const [, version, traceId, spanId, flags, rest] = match;
  if (version === undefined || traceId === undefined || spanId === undefined || flags === undefined) return undefined;
  if (version === "ff" || (version === "00" && rest !== undefined)) return undefined;
  if (/^0+$/.test(traceId) || /^0+$/.test(spanId)) return undefined;
  const sampled = (Number.parseInt(flags, 16) & 1) === 1;
  const state = traceState === undefined ? undefined : parseTraceState(traceState);
  return { traceId, spanId, sampled, ...(state === undefined ? {} : { traceState: state }) };
}

/**
 * Creates a trace ID that begins with the time in seconds, like AWS X-Ray's. The rest is random and covers all bits
 * that samplers use. Source: AWS X-Ray developer guide, "Trace ID format"; W3C Trace Context Level 2 requires 7 random
 * bytes at the end.
 * @param random 24 lower-case hex digits, not all zero
 */
export function timedTraceId(unixMs: number, random: string): string {
  return (
    Math.floor(unixMs / 1_000)
      .toString(16)
      .padStart(8, "0")
      .slice(-8) + random
  );
}

/** Creates the `traceparent` header, version 00. */
export function formatTraceparent(context: TraceContext): string {
  return `00-${context.traceId}-${context.spanId}-${context.sampled ? "01" : "00"}`;
}

/**
 * Parses a `tracestate` header and removes whole members above 512 characters. Undefined if there are none, or if one
 * is malformed, because the whole header must then be dropped.
 */
export function parseTraceState(header: string): string | undefined {
  if (header.length > EXAMINED_STATE_LENGTH) return undefined;
  const members = header.split(",").flatMap((text) => {
    const member = text.replace(/^[ \t]+/, "").replace(/[ \t]+$/, "");
    return member === "" ? [] : [member];
  });
  const keys = new Set(members.map((member) => member.slice(0, Math.max(0, member.indexOf("=")))));
  if (members.length > MAXIMUM_STATE_MEMBERS || keys.size < members.length || !members.every(isStateMember))
    return undefined;
  return joinStateMembers(members);
}

/** Adds an entry at the beginning, as required for changes. */
function withTraceStateEntry(state: string | undefined, entry: string): string {
  const key = entry.slice(0, entry.indexOf("=") + 1);
  const others = (state ?? "").split(",").filter((member) => member !== "" && !member.startsWith(key));
  return joinStateMembers([entry, ...others].slice(0, MAXIMUM_STATE_MEMBERS)) ?? entry;
}

function isStateMember(member: string): boolean {
  const equals = member.indexOf("=");
  return equals > 0 && STATE_KEY.test(member.slice(0, equals)) && STATE_VALUE.test(member.slice(equals + 1));
}

/** Removes long members first, then those at the end. Source: Trace Context, section 3.3.1.5. */
function joinStateMembers(members: readonly string[]): string | undefined {
  let kept = members;
  if (kept.join(",").length > MAXIMUM_STATE_LENGTH)
    kept = kept.filter((member) => member.length <= LONG_STATE_MEMBER_LENGTH);
  while (kept.join(",").length > MAXIMUM_STATE_LENGTH) kept = kept.slice(0, -1);
  return kept.length === 0 ? undefined : kept.join(",");
}

/**
 * `tracestate` entry that leaves the sampling decision to the node. Set by the CLI (unless it inherited a sampled
 * context), and for B3 and X-Ray headers without a decision. Without it, an unsampled context means that its root
 * decided against export.
 */
export const UNDECIDED_TRACE_STATE = "blixard=undecided";

/** Returns the context with the sampling decision left to the receiver. */
export function withoutDecision(context: TraceContext): TraceContext {
  return { ...context, sampled: false, traceState: withTraceStateEntry(context.traceState, UNDECIDED_TRACE_STATE) };
}

/** The trace state after the receiver has decided. Unchanged if the sender did. */
export function decidedTraceState(state: string | undefined): string | undefined {
  if (state?.includes(UNDECIDED_TRACE_STATE) !== true) return state;
  const others = state.split(",").filter((member) => member !== UNDECIDED_TRACE_STATE);
  return others.length === 0 ? undefined : others.join(",");
}
