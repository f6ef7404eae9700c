/** Checks the tunnel that a node registers. It becomes input for root's tools on all other nodes. Pure. */
import { invalid } from "../names.ts";
import { isWithin } from "../vm/egress-ranges.ts";
import { PATH_MTU } from "./mtu.ts";
import type { TunnelEndpoint } from "./network.ts";

const NO_MACHINE = ["0.0.0.0/8", "224.0.0.0/4", "255.255.255.255/32"];
/** 32 bytes in base64. WireGuard refuses other last digits. */
const PUBLIC_KEY = /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/;

/** @throws BlixardError INVALID_ARGUMENT */
export function requireValidTunnel(
  { address, port, wireGuard, mtuBytes = PATH_MTU.default }: TunnelEndpoint,
  field: string,
): void {
  const isIn = (range: string): boolean => isWithin(`${address}/32`, range);
  const isPort = (number: number): boolean => number >= 1 && number <= 65_535;
  if (!isIn("0.0.0.0/0") || NO_MACHINE.some(isIn))
    throw invalid(field, "the tunnel needs the IPv4 address of one machine", "Check network.tunnel_address.");
  if (!isPort(port) || !isPort(wireGuard?.port ?? port))
    throw invalid(field, "a port of the tunnel is not valid", "Check network.tunnel_port.");
  if (mtuBytes < PATH_MTU.minimum || mtuBytes > PATH_MTU.maximum)
    throw invalid(field, "the MTU of the tunnel is not valid", "Check network.tunnel_mtu.");
  if (wireGuard !== undefined && !PUBLIC_KEY.test(wireGuard.publicKey))
    throw invalid(field, "the key of the tunnel is not valid", "Delete wireguard.json in the node's data directory.");
}
