/** The private ranges that a VM or a network names for its egress. Pure. */
import { rangeText, readRange } from "../address-range.ts";
import { describe, invalid } from "../names.ts";

/** Private networks take their addresses from these. Sources: RFC 1918, 6598 and 2544. */
export const NETWORK_RANGES = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "198.18.0.0/15"];

/** The internet does not use them (RFC 6890). So they lead to machines that may trust the nodes' addresses. */
export const PRIVATE_RANGES = [...NETWORK_RANGES, "192.0.0.0/24", "240.0.0.0/4"];

export const MAXIMUM_EGRESS_RANGES = 32;

/** @param inner and `outer` are valid ranges */
export function isWithin(inner: string, outer: string): boolean {
  const part = readRange(inner);
  const whole = readRange(outer);
  if (part === undefined || whole === undefined) return false;
  return part.base >= whole.base && part.base + part.size <= whole.base + whole.size;
}

/** An address alone is a range of one. @throws BlixardError INVALID_ARGUMENT */
export function parseEgressRanges(value: unknown, field: string): readonly string[] {
  if (value === undefined) return [];
  if (!Array.isArray(value) || value.length > MAXIMUM_EGRESS_RANGES) {
    throw invalid(field, "is not a short list of ranges", `Give at most ${MAXIMUM_EGRESS_RANGES} ranges.`);
  }
  const ranges = value.map((text: unknown) => {
    const range = typeof text === "string" ? readRange(text.includes("/") ? text : `${text}/32`) : undefined;
    if (range === undefined) throw invalid(field, `${describe(text)} is not a range`, "Write it like 192.168.1.0/24.");
    const wanted = rangeText(range);
    if (PRIVATE_RANGES.some((each) => isWithin(wanted, each) || isWithin(each, wanted))) return wanted;
    const hint = "Leave it out. Egress reaches public addresses anyway, and never loopback or link-local ones.";
    throw invalid(field, `${wanted} has no private address`, hint);
  });
  return [...new Set(ranges)];
}
