/**
 * The way out of a network. A QEMU without a machine turns the packets of a tap interface into ordinary sockets of the
 * host, with its user network (libslirp). So the host needs no route, no forwarding and no address translation.
 *
 *   guest → router, masquerade → tap `out0` → QEMU (user of egress-users.ts) → egress guard → outside
 */
import { succeeds } from "#base/waiting.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { jailProgram, type JailRules } from "#process/jail/jail.ts";
import type { JailUser } from "#process/jail/user-ids.ts";
import type { StartProcess } from "../programs/kept-program.ts";
import type { ToolsIn } from "../host/network-tools.ts";

export interface EgressLinkOptions {
  /** Identifies the process in `ps`. */
  readonly dir: string;
  readonly namespacePath: string;
  readonly toolsIn: ToolsIn;
  /** The tap's name for the moment that it is on the host. */
  readonly temporaryName: string;
  readonly rules: JailRules & { readonly user: JailUser };
  readonly qemuBinary: string;
  readonly tools: FindToolOptions;
}

/**
 * These come from the block for protocols (RFC 6890), which no network or LAN uses. libslirp derives the addresses from
 * the range.
 */
export const egressAddresses = {
  range: "192.0.0.0/27",
  own: "192.0.0.15/27",
  gateway: "192.0.0.2",
  nameServer: "192.0.0.3",
};
const INTERFACE = "out0";
/** Linux has 28,232 ports for outgoing connections, and the host needs some itself. */
const MAXIMUM_SOCKETS = 16_384;

/** libslirp reports a refused datagram as "network unreachable", which Linux does not pass on to a UDP socket. */
const RULES = `table ip egress {}
delete table ip egress
table ip egress {
  chain masquerading { type nat hook postrouting priority srcnat; oifname "${INTERFACE}" masquerade; }
  chain refusals {
    type filter hook prerouting priority raw
    iifname "${INTERFACE}" icmp type destination-unreachable icmp code net-unreachable icmp code set admin-prohibited
  }
}
`;

/** @throws BlixardError TOOL_MISSING, TOOL_FAILED */
export async function startEgressLink(options: EgressLinkOptions, start: StartProcess): Promise<void> {
  const { namespacePath, temporaryName, rules, tools } = options;
  const host = options.toolsIn(undefined);
  const inside = options.toolsIn(namespacePath);
  const limits = [...(rules.limits ?? []), `--nofile=${MAXIMUM_SOCKETS}`];
  const program = findTool(options.qemuBinary, tools);
  const qemu = jailProgram(program, { ...rules, limits, network: "host", devices: ["net/tun"] }, tools);
  const args = [
    ...["-name", options.dir.replaceAll(",", ",,")],
    ...["-machine", "none", "-nodefaults", "-no-user-config", "-display", "none"],
    ...["-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"],
    ...["-netdev", `tap,id=inside,ifname=${temporaryName},script=no,downscript=no`],
    ...["-netdev", `user,id=outside,ipv6=off,net=${egressAddresses.range}`],
    ...["inside", "outside"].flatMap((end) => ["-netdev", `hubport,id=${end}-port,hubid=0,netdev=${end}`]),
    // Only for its greeting, which says that the tap is open. Nothing is connected to its input.
    ...["-qmp", "stdio"],
  ];
  await removeEgressLink(options);
  try {
    await host.ip([`tuntap add dev ${temporaryName} mode tap user ${rules.user.uid}`]);
    await start({ ...qemu, args });
    await host.ip([`link set dev ${temporaryName} netns ${namespacePath} name ${INTERFACE}`]);
    await inside.nft([RULES]);
    await inside.ip([
      `address add ${egressAddresses.own} dev ${INTERFACE}`,
      `link set dev ${INTERFACE} up`,
      `route replace default via ${egressAddresses.gateway}`,
    ]);
  } catch (error) {
    await removeEgressLink(options);
    throw error;
  }
}

/** The default route goes with the interface. Idempotent. */
export async function removeEgressLink(
  link: Pick<EgressLinkOptions, "namespacePath" | "temporaryName" | "toolsIn">,
): Promise<void> {
  await succeeds(link.toolsIn(undefined).ip([`link delete dev ${link.temporaryName}`]));
  await succeeds(link.toolsIn(link.namespacePath).ip([`link delete dev ${INTERFACE}`]));
}
