/** Decides how long a drain waits for the clients of the node's floating addresses. Pure. */
import type { AddressDrain } from "#model/network/network.ts";

/** An obstacle of `judge-switch-off.ts`. */
interface Wait {
  readonly reason: "floating_address";
  readonly message: string;
  readonly temporary: true;
}

/** A move takes a few seconds. After this time, no other node seems to be on that LAN. */
const MOVE_TIMEOUT_MS = 60_000;
/** A WebSocket, or a connection in a pool, may never end by itself. */
const CONNECTIONS_TIMEOUT_MINUTES = 5;

/** Returns an obstacle, or a warning. @param ageMs the time since the drain was requested */
export function judgeFloatingAddress(
  { address, hasMoved, connectionCount }: AddressDrain,
  ageMs: number,
  hasOtherNode: boolean,
): Wait | string | undefined {
  const wait = (message: string): Wait => ({ reason: "floating_address", message, temporary: true });
  if (!hasMoved) {
    return hasOtherNode && ageMs < MOVE_TIMEOUT_MS
      ? wait(`${address} is moving to another node`)
      : `no other node has taken ${address}, so it may not answer while the machine is off`;
  }
  if (connectionCount === 0) return undefined;
  return ageMs < CONNECTIONS_TIMEOUT_MINUTES * 60_000
    ? wait(`clients of ${address} have up to ${CONNECTIONS_TIMEOUT_MINUTES} minutes to finish their connections`)
    : `connections to ${address} that end when the machine is switched off: ${connectionCount}`;
}
