/** The worker reads one request from its standard input, and writes one report to its standard output. Both are JSON. */
import * as z from "zod/mini";
import { MAXIMUM_PEM_LENGTH } from "#model/certificate/pem.ts";
import { authorityFailures, orderSteps } from "./issuer.ts";

export const requestSchema = z.object({
  directoryUrl: z.string(),
  email: z.optional(z.string()),
  authoritiesPem: z.optional(z.string()),
  binding: z.optional(z.object({ kid: z.string(), hmacKey: z.string() })),
  accountKeyPem: z.string(),
  hosts: z.array(z.string()),
  timeoutMs: z.number(),
});
export type WorkerRequest = z.output<typeof requestSchema>;

const pem = z.string().check(z.maxLength(MAXIMUM_PEM_LENGTH));
const step = z.object({ name: z.enum(orderSteps), startTimeMs: z.number(), endTimeMs: z.number() });

export const reportSchema = z.object({
  steps: z.array(step).check(z.maxLength(orderSteps.length)),
  result: z.union([
    z.object({ state: z.literal("issued"), chainPem: pem, keyPem: pem }),
    z.object({ state: z.enum(authorityFailures), problem: z.string(), retryAfterMs: z.optional(z.number()) }),
  ]),
});
export type WorkerReport = z.output<typeof reportSchema>;
