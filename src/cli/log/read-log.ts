/** Reads the pages of one log, for the commands that print or follow it. */
import { setTimeout as delay } from "node:timers/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { isPassing } from "#base/errors.ts";
import { type LogFilterSchema, LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { FOLLOW_INTERVAL_MS, type ReadPage } from "#view/log/log-pages.ts";
import { describeLacks } from "#view/log/log-texts.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../context.ts";
import { usageError } from "../usage-error.ts";
import { wholeNumber } from "../values.ts";

const MAXIMUM_TAIL = 100_000;
/** These attempts outlast the restart of the only server's machine. */
const ATTEMPTS = 300;

/** It warns once of what the pages lack. A follower that has begun waits for a server that is away. */
export function createPageReader(
  { node, printer, signal }: CommandContext,
  name: string,
  follows: boolean,
  filter: MessageInitShape<typeof LogFilterSchema>,
): ReadPage {
  /** The name keeps its meaning if an object of another kind gets it meanwhile. */
  let fullName: string | undefined;
  let lacks: readonly string[] = [];
  return async (wanted) => {
    for (let failures = 0; ; failures++) {
      try {
        const page = await node.client(LogService).readLogs({ ...wanted, name: fullName ?? name, filter });
        await printer.note(...describeLacks(page).filter((lack) => !lacks.includes(lack)));
        lacks = describeLacks(page);
        fullName = page.name;
        return page;
      } catch (error) {
        const failure = fromRpcError(error);
        const mayRetry = follows && fullName !== undefined && isPassing(failure) && failures < ATTEMPTS;
        if (signal.aborted || !mayRetry) throw error;
        if (failures === 0) await printer.note(`${failure.message}; trying again.`);
        await delay(FOLLOW_INTERVAL_MS, undefined, { signal });
      }
    }
  };
}

export function parseTail(text: string): number {
  const lines = wholeNumber(text);
  if (lines <= MAXIMUM_TAIL) return lines;
  return usageError(`${lines} lines are too many`, `Ask for at most ${MAXIMUM_TAIL}, or leave --tail out to get all.`);
}
