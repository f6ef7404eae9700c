/**
 * The lines of JSON between the daemon and the reader. The reader trusts the daemon. The daemon checks every report,
 * because the reader reads what guests send. The reader imports only the types.
 */
import * as z from "zod/mini";
import type { CallClaim } from "#model/calls/call-claim.ts";
import { callDurationBoundsMs } from "#model/calls/call-counts.ts";
import { MAXIMUM_LOCKS } from "#model/calls/held-locks.ts";
import { callOutcomes, callProtocols, parentKinds } from "#model/calls/observed-calls.ts";

export interface TapSettings {
  /** The kernel's index of the interface. */
  readonly index: number;
  readonly vmId: string;
  readonly address: string;
}

export interface NetworkSettings {
  readonly id: string;
  readonly project: string;
  readonly range: string;
  /** Each process of the capture has a pipe of its own. Undefined: none runs at present. */
  readonly pipePath: string | undefined;
  readonly taps: readonly TapSettings[];
}

export type Command =
  | { readonly kind: "networks"; readonly networks: readonly NetworkSettings[] }
  | { readonly kind: "claim"; readonly vmIds: readonly string[]; readonly claim: CallClaim };

/** The registry describes these. */
export const lossReasons = ["packets", "gap", "malformed", "memory", "series", "spans"] as const;
export type LossReason = (typeof lossReasons)[number];

export const MAXIMUM_REPORT_BYTES = 4 * 2 ** 20;
const MAXIMUM_TEXT_LENGTH = 4_096;

const text = z.string().check(z.maxLength(MAXIMUM_TEXT_LENGTH));
const optionalText = z.optional(text);
const amount = z.number().check(z.nonnegative());
const count = z.int().check(z.nonnegative());
const hex = (digits: number) => z.string().check(z.regex(new RegExp(`^(?!0+$)[0-9a-f]{${digits}}$`)));

export const contextSchema = z.object({ traceId: hex(32), spanId: hex(16), sampled: z.boolean() });

const facts = {
  side: z.enum(["server", "client"]),
  protocol: z.enum(callProtocols),
  system: optionalText,
  port: count,
  operation: text,
  text,
  summary: text,
  target: optionalText,
  outcome: z.enum(callOutcomes),
  status: optionalText,
  errorType: optionalText,
  /** The address of the other end. It is empty for all the ends that had no room. */
  peer: text,
  /** The client has asked a server outside for this name. */
  serverName: optionalText,
};

const rowSchema = z.object({
  ...facts,
  calls: count,
  durationSumMs: amount,
  longestMs: amount,
  durations: z.array(count).check(z.maxLength(callDurationBoundsMs.length + 1)),
});

const callSchema = z.object({
  ...facts,
  startTimeMs: amount,
  endTimeMs: amount,
  clientPort: count,
  path: optionalText,
  database: optionalText,
  returnedRows: z.optional(count),
  protocolVersion: optionalText,
  parentKind: z.optional(z.enum(parentKinds)),
});

const sessionSchema = z.object({
  address: text,
  port: count,
  locks: z.readonly(z.array(z.object({ text, target: optionalText })).check(z.maxLength(MAXIMUM_LOCKS))),
});

export const reportSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("counts"), vmId: text, timeMs: amount, rows: z.array(rowSchema) }),
  z.object({
    kind: z.literal("tree"),
    vmId: text,
    parent: z.optional(contextSchema),
    isSampled: z.optional(z.boolean()),
    root: callSchema,
    children: z.array(callSchema),
    omitted: count,
  }),
  z.object({
    kind: z.literal("database"),
    vmId: text,
    system: z.enum(["postgresql", "mysql", "mariadb", "redis"]),
    port: count,
    waitedMs: z.optional(amount),
    sessions: z.optional(z.readonly(z.array(sessionSchema))),
  }),
  /** It comes regularly, also without losses, and so shows that the reader works. */
  z.object({
    kind: z.literal("losses"),
    losses: z.array(z.object({ project: text, reason: z.enum(lossReasons), count })),
  }),
]);

export type Report = z.output<typeof reportSchema>;
export type ReadRow = z.output<typeof rowSchema>;
export type ReadCall = z.output<typeof callSchema>;
export type ReadFacts = Pick<ReadRow, keyof typeof facts>;
