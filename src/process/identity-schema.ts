/** Checks a stored identity. It is not in `identity.ts`, which the guardian and the relay load without packages. */
import * as z from "zod/mini";

export const identitySchema = z.object({ pid: z.int(), startTicks: z.int(), bootId: z.string() });
