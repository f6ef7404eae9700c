/** The settings of a node's WireGuard device, for the kernel and for wireguard-go. Pure. */
import { smallestPathMtuOf, WIREGUARD_BYTES } from "#model/network/mtu.ts";
import { INNER_RANGE, type Neighbor, type Neighbors } from "./neighbors.ts";

/** The name is not "wg0": the kernel refuses a name that the host has, even for a device in another namespace. */
export const WIREGUARD = "blixard-wg";

/** Keys are in base64. */
export interface WireGuardSettings {
  readonly privateKey: string;
  readonly port: number;
  readonly innerAddress: string;
  /** WireGuard pads packets, but not beyond this size. */
  readonly mtuBytes: number;
  readonly peers: readonly { readonly publicKey: string; readonly endpoint: string; readonly source: string }[];
}

/** A node can only send from its own inner address. */
export function planDevice(neighbors: Neighbors, self: Neighbor, privateKey: string): WireGuardSettings {
  const peers = [...neighbors.values()].flatMap(({ id, address, innerAddress, wireGuard }) =>
    id === self.id || wireGuard === undefined
      ? []
      : { publicKey: wireGuard.publicKey, endpoint: `${address}:${wireGuard.port}`, source: `${innerAddress}/32` },
  );
  const mtuBytes = smallestPathMtuOf(neighbors.values()) - WIREGUARD_BYTES;
  return { privateKey, port: self.wireGuard?.port ?? 0, innerAddress: self.innerAddress, mtuBytes, peers };
}

/** Input for `ip -batch` in the namespace of the device. Idempotent. */
export function planDeviceLink({ innerAddress, mtuBytes }: WireGuardSettings): readonly string[] {
  return [
    `address replace ${innerAddress}/32 dev ${WIREGUARD}`,
    `link set dev ${WIREGUARD} mtu ${mtuBytes} up`,
    `route replace ${INNER_RANGE} dev ${WIREGUARD}`,
  ];
}

/** Input for `wg syncconf`. */
export function planConfigurationFile({ privateKey, port, peers }: WireGuardSettings): readonly string[] {
  return [
    "[Interface]",
    `PrivateKey = ${privateKey}`,
    `ListenPort = ${port}`,
    ...peers.flatMap(({ publicKey, endpoint, source }) => [
      "[Peer]",
      `PublicKey = ${publicKey}`,
      `Endpoint = ${endpoint}`,
      `AllowedIPs = ${source}`,
    ]),
  ];
}

const toHex = (key: string): string => Buffer.from(key, "base64").toString("hex");

/**
 * The lines of a `set` in wireguard-go's protocol: see https://www.wireguard.com/xplatform/. They name only what differs,
 * because replacing the port or the peers would lose packets.
 * @param state the lines of its answer to a `get`
 */
export function planProgramChanges(settings: WireGuardSettings, state: readonly string[]): readonly string[] {
  const present = new Set(state);
  const wanted = new Map(settings.peers.map((peer) => [`public_key=${toHex(peer.publicKey)}`, peer]));
  const gone = state.filter((line) => line.startsWith("public_key=") && !wanted.has(line));
  return [
    // The program ignores the key that it has already.
    `private_key=${toHex(settings.privateKey)}`,
    ...[`listen_port=${settings.port}`].filter((line) => !present.has(line)),
    ...gone.flatMap((peer) => [peer, "remove=true"]),
    ...wanted.entries().flatMap(([peer, { endpoint, source }]) => [
      ...[peer, `endpoint=${endpoint}`],
      ...(hasSource(state, peer, source) ? [] : ["replace_allowed_ips=true", `allowed_ip=${source}`]),
      // One keepalive begins a handshake. Otherwise, a peer would use its session with an earlier process for 15 s.
      ...(present.has(peer) ? [] : ["persistent_keepalive_interval=1", peer, "persistent_keepalive_interval=0"]),
    ]),
  ];
}

/** A peer's lines follow its key. */
function hasSource(state: readonly string[], peer: string, source: string): boolean {
  const index = state.indexOf(`allowed_ip=${source}`);
  return index >= 0 && state.slice(0, index).findLast((line) => line.startsWith("public_key=")) === peer;
}
