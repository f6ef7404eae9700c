/**
 * A server starts with its own consensus member, or works through another server until the member serves. After a power
 * failure, no server answers before a majority of the members serves, so each server must wait for its own member.
 */
import { once } from "node:events";
import { connect } from "node:net";
import type { Clock } from "#base/clock.ts";
import { atMost, succeeds, withDeadline } from "#base/waiting.ts";
import type { Logger } from "#telemetry/port.ts";
import { parseServerAddress } from "#trust/invitation.ts";

/** After the daemon was killed, guests end 12 s after the last heartbeat. */
const PATIENCE_MS = 6_000;
const NEXT_LOOK_MS = 1_000;
const ANSWER_TIMEOUT_MS = 1_000;

export interface WaitForMemberOptions<Member> {
  /** Undefined: the member cannot start now. */
  readonly starting: Promise<Member | undefined>;
  /** Other servers, as `host:port`. */
  readonly servers: readonly string[];
  readonly clock: Clock;
  readonly logger: Pick<Logger, "warn">;
  readonly acceptsCalls?: (clock: Clock, server: string) => Promise<boolean>;
}

/** Undefined: the node has to work through another server. @throws errors of `starting` */
export async function waitForMember<Member>(options: WaitForMemberOptions<Member>): Promise<Member | undefined> {
  const { servers, clock, logger, acceptsCalls = connects } = options;
  const outcome = options.starting.then((member) => ({ member }));
  let known = await atMost(clock, PATIENCE_MS, outcome);
  for (let looks = 0; known === undefined; looks++) {
    const answers = await Promise.all(servers.map((server) => acceptsCalls(clock, server)));
    if (answers.includes(true)) return undefined;
    if (looks === 0)
      logger.warn(
        "this node's consensus member does not serve yet, and no other server answers: a majority of the servers must run",
      );
    known = await atMost(clock, NEXT_LOOK_MS, outcome);
  }
  return known.member;
}

/** A node that is still starting does not listen yet. */
async function connects(clock: Clock, server: string): Promise<boolean> {
  const address = parseServerAddress(server);
  if (address === undefined) return false;
  const socket = connect(address);
  try {
    return await succeeds(
      withDeadline(clock, ANSWER_TIMEOUT_MS, undefined, (signal) => once(socket, "connect", { signal })),
    );
  } finally {
    socket.destroy();
  }
}
