/**
 * The way out of a network. A QEMU without a machine turns the packets of a tap interface into ordinary sockets of the
 * host, with its user network (libslirp). So the host needs no route, no forwarding and no address translation.
 *
 *   guest → router, masquerade → tap `out0` → QEMU (user of `egressUsers`) → egress guard → outside
 */
import { dropRights, type UnprivilegedUser } from "#process/drop-rights.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import type { StartProcess } from "../programs/kept-program.ts";
import { runTool, tryTool } from "../programs/run-tool.ts";

export interface EgressLinkOptions {
  readonly namespacePath: string;
  /** The tap's name for the moment that it is on the host. */
  readonly temporaryName: string;
  readonly user: UnprivilegedUser;
  readonly qemuBinary: string;
  readonly tools: FindToolOptions;
}

/** From the block for protocols (RFC 6890), which no network or LAN uses. libslirp derives the addresses from the range. */
export const egressAddresses = {
  range: "192.0.0.0/27",
  own: "192.0.0.15/27",
  gateway: "192.0.0.2",
  nameServer: "192.0.0.3",
};
const INTERFACE = "out0";

const MASQUERADE = `table ip egress {}
delete table ip egress
table ip egress {
  chain masquerading { type nat hook postrouting priority srcnat; oifname "${INTERFACE}" masquerade; }
}
`;

/** @throws BlixardError TOOL_MISSING, TOOL_FAILED */
export async function startEgressLink(options: EgressLinkOptions, start: StartProcess): Promise<void> {
  const { namespacePath, temporaryName, user, tools } = options;
  const inside = { tools, namespacePath };
  const command = [
    ...dropRights({ user, hasNetwork: true, outlivesParent: true, tools }),
    findTool(options.qemuBinary, tools),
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
    await runTool("ip", ["tuntap", "add", "dev", temporaryName, "mode", "tap", "user", `${user.uid}`], { tools });
    await start(command);
    await runTool("ip", ["link", "set", "dev", temporaryName, "netns", namespacePath, "name", INTERFACE], { tools });
    await runTool("nft", ["-f", "-"], { ...inside, input: MASQUERADE });
    const input = `address add ${egressAddresses.own} dev ${INTERFACE}
link set dev ${INTERFACE} up
route replace default via ${egressAddresses.gateway}
`;
    await runTool("ip", ["-batch", "-"], { ...inside, input });
  } catch (error) {
    await removeEgressLink(options);
    throw error;
  }
}

/** The default route goes with the interface. Idempotent. */
export async function removeEgressLink({
  namespacePath,
  temporaryName,
  tools,
}: Omit<EgressLinkOptions, "user" | "qemuBinary">): Promise<void> {
  await tryTool("ip", ["link", "delete", "dev", temporaryName], { tools });
  await tryTool("ip", ["link", "delete", "dev", INTERFACE], { tools, namespacePath });
}
