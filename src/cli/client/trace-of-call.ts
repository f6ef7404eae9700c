import { createContextKey } from "@connectrpc/connect";
import type { CommandTrace } from "../trace/command-trace.ts";

/** Gives a call another trace than that of the whole command. */
export const traceOfCall = createContextKey<CommandTrace | undefined>(undefined);
