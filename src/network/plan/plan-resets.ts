/**
 * Plans the end of TCP connections whose other end has vanished without closing them. Pure.
 *
 * A client that waits for an answer sends nothing, so it would wait for ever. A reset needs the connection's sequence
 * number, which the router does not know. So the router takes the place of the vanished end, as a host does that has
 * rebooted (RFC 9293, section 3.5.1):
 *
 *   router: SYN ─► the living end: ACK, with its numbers ─► router: RST
 */
import type { NetworkMember } from "#model/network/network.ts";
import { isInRange } from "#model/network/plan-address.ts";
import type { NetworkView } from "./network-state.ts";
import { addCommand, type Connection } from "./plan-connections.ts";
import { CLIENT_SOURCES, RESET_SOURCE } from "./plan-edge-links.ts";
import type { MemberChange } from "./plan-members.ts";

/** `SYN_SENT`: the client still waits for the first answer. */
type State = "ESTABLISHED" | "SYN_SENT";

/** The states of the dead connections at each address. */
export type Vanished = ReadonlyMap<string, readonly State[]>;

export interface Knock {
  readonly localAddress: string;
  readonly localPort: number;
  readonly host: string;
  readonly port: number;
}

const ALL: readonly State[] = ["ESTABLISHED", "SYN_SENT"];
const FIRST_PORT = 1_024;
const PORT_COUNT = 65_536 - FIRST_PORT;

/** @param deadNodeIds the nodes that have died since the last call */
export function findVanished(
  { members, neighbors }: Pick<NetworkView, "members" | "neighbors">,
  changes: readonly MemberChange[],
  deadNodeIds: ReadonlySet<string>,
): Vanished {
  const vanished = new Map<string, readonly State[]>();
  for (const { before, after } of changes) {
    const states = before && findDeadStates(before.member, after?.member);
    if (before !== undefined && states !== undefined) vanished.set(before.member.address, states);
  }
  for (const id of deadNodeIds) {
    const neighbor = neighbors.get(id);
    if (neighbor !== undefined) vanished.set(neighbor.innerAddress, ALL);
  }
  for (const { address, nodeId = "", nextNodeId } of deadNodeIds.size > 0 ? members.values() : []) {
    // A guest that was being sent may have arrived.
    if (deadNodeIds.has(nodeId) && nextNodeId === undefined) vanished.set(address, ALL);
  }
  return vanished;
}

function findDeadStates(before: NetworkMember, after: NetworkMember | undefined): readonly State[] | undefined {
  if (before.nodeId === undefined) return undefined;
  if (after?.nodeId === undefined || after.hasEnded === true) return before.hasEnded === true ? undefined : ALL;
  if (after.hasFailedOver !== true) return undefined;
  if (after.nodeId !== before.nodeId) return ALL;
  // These clients have called while the guest booted. By now, TCP pauses for seconds before it repeats a SYN.
  return after.isReady === true && before.isReady === false ? ["SYN_SENT"] : undefined;
}

/**
 * Returns the input for `conntrack --load-file` that leads the dead connections to the router itself, and the SYN that
 * it must then send for each. Each node resets only the ends that it has.
 * @param knockCount the number of earlier knocks, whose entries may still exist
 */
export function planResets(
  connections: readonly Connection[],
  vanished: Vanished,
  { isLocal, knockCount }: { readonly isLocal: (address: string) => boolean; readonly knockCount: number },
): { readonly commands: readonly string[]; readonly knocks: readonly Knock[] } {
  const deletions = new Set<string>();
  const pairs = connections.flatMap(({ client, service, peer, server, state }) => {
    const isDead = ({ address }: Connection["client"]) => vanished.get(address)?.some((one) => one === state) === true;
    if (isDead(server) && !isDead(client) && (isLocal(client.address) || isInRange(CLIENT_SOURCES, client.address))) {
      deletions.add(`-D -p tcp --state ${state} -r ${server.address}`);
      return [{ living: client, dead: service }];
    }
    // A server keeps the locks of a client until its connection ends.
    if (state !== "ESTABLISHED" || !isDead(client) || isDead(server) || !isLocal(server.address)) return [];
    deletions.add(`-D -p tcp --state ${state} -s ${client.address}`);
    return [{ living: server, dead: peer }];
  });
  const entries = pairs.map(({ living, dead }, index): Connection => {
    const own = { address: RESET_SOURCE, port: FIRST_PORT + ((knockCount + index) % PORT_COUNT) };
    const ends = { client: own, service: living, peer: dead, server: living };
    return { ...ends, protocol: "tcp", state: "SYN_SENT", flags: "SEEN_REPLY", timeoutSeconds: 0 };
  });
  return {
    commands: [...deletions, ...entries.map(addCommand)],
    knocks: entries.map(({ client, server }) => ({
      localAddress: client.address,
      localPort: client.port,
      host: server.address,
      port: server.port,
    })),
  };
}
