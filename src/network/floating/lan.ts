/** Finds the LAN of a floating address, and speaks ARP on it. */
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { matchJson, omittable } from "#base/json.ts";
import { rangeContains, readRange } from "#model/address-range.ts";
import { findTool, type FindToolOptions, toolEnvironment } from "#process/find-tool.ts";
import { runCommand, type RunOptions } from "#process/run.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";

export interface Lan {
  readonly interfaceName: string;
  readonly macAddress: string;
  /** The host's own address on it. */
  readonly hostAddress: string;
  readonly hasAddress: boolean;
  contains(address: string): boolean;
}

export function commandOf([name = "", ...args]: readonly string[], tools: FindToolOptions): RunOptions {
  const command = findTool(name, tools);
  return {
    command,
    args,
    environment: toolEnvironment(command, tools),
    timeoutMs: 10_000,
    maximumOutputBytes: 2 ** 24,
  };
}

const interfacesSchema = z.array(
  z.object({
    ifname: z.string(),
    link_type: z.string(),
    address: omittable(z.string()),
    flags: z.array(z.string()),
    addr_info: z.array(z.object({ local: z.string(), prefixlen: z.int(), dynamic: omittable(z.boolean()) })),
  }),
);

export type Interfaces = z.output<typeof interfacesSchema>;

export async function readInterfaces(tools: FindToolOptions): Promise<Interfaces> {
  const text = await runCommandOrThrow(commandOf(["ip", "-json", "address", "show"], tools));
  return (matchJson(interfacesSchema, text) ?? []).filter(({ link_type }) => link_type === "ether");
}

/** @throws BlixardError if this node cannot have the address */
export function findLan(address: string, interfaces: Interfaces): Lan {
  const same = interfaces.flatMap(({ addr_info }) => addr_info).filter(({ local }) => local === address);
  if (same.some(({ prefixlen, dynamic }) => prefixlen !== 32 || dynamic !== true)) {
    throw new BlixardError("PORT_TAKEN", `${address} cannot float, because it is an address of this host`, {
      hint: "Choose an address that no machine uses.",
    });
  }
  for (const { ifname: interfaceName, address: macAddress, flags, addr_info } of interfaces) {
    if (macAddress === undefined || !flags.includes("LOWER_UP")) continue;
    for (const { local: hostAddress, prefixlen } of addr_info) {
      const range = prefixlen < 32 ? readRange(`${hostAddress}/${prefixlen}`) : undefined;
      const contains = (other: string): boolean => range !== undefined && rangeContains(range, other);
      if (contains(address)) return { interfaceName, macAddress, hostAddress, hasAddress: same.length > 0, contains };
    }
  }
  throw new BlixardError("TOOL_FAILED", `this node does not take ${address}, because it has no link to that LAN`);
}

/** The MAC address of another machine that answers for `address`. Asks once in each second. */
export async function findOwner(
  address: string,
  lan: Lan,
  seconds: number,
  tools: FindToolOptions,
): Promise<string | undefined> {
  const line = ["arping", "-D", "-c", `${seconds}`, "-w", `${seconds}`, "-I", lan.interfaceName, address];
  const { code, stdout, stderr } = await runCommand(commandOf(line, tools));
  const owner = /\[((?:[\da-f]{2}:){5}[\da-f]{2})\]/.exec(stdout.toLowerCase())?.[1];
  if (owner !== undefined || (code !== undefined && stdout.includes("Received 0"))) return owner;
  throw new BlixardError("TOOL_FAILED", `cannot ask who has ${address}: ${stderr.trim()}`, {
    hint: "Install arping from iputils, and give the node the capability CAP_NET_RAW.",
  });
}

/** Tells the machines of the LAN that this host has the address. */
export async function announce(address: string, lan: Lan, tools: FindToolOptions): Promise<void> {
  await runCommand(commandOf(["arping", "-U", "-c", "1", "-w", "1", "-I", lan.interfaceName, address], tools));
}
