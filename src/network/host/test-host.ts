/** Finds out whether this machine can have private networks, and whether it can encrypt them. */
import { generateKeyPairSync } from "node:crypto";
import * as z from "zod/mini";
import { toBlixardError, unlessThrown } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { PATH_MTU } from "#model/network/mtu.ts";
import { replaceDurableFile } from "#process/durable-file.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { readDeviceState } from "#process/jail/own-devices.ts";
import { readOrEmpty } from "#process/read-file.ts";
import { runCommand } from "#process/run.ts";
import type { NetworkTools } from "./network-tools.ts";

/** The kernel's WireGuard, or wireguard-go. */
export type WireGuardKind = "kernel" | "program";

export type HostSupport = { readonly wireGuard: WireGuardKind | undefined } | { readonly reason: string };

const TOOLS = ["ip", "bridge", "nft", "conntrack", "nsenter", "setpriv", "bwrap", "sh", "cat", "dnsmasq"];
const TIMEOUT_MS = 30_000;
const NO_USER_NAMESPACES =
  "it cannot create the user namespace in which a name server runs. Set the sysctl user.max_user_namespaces above 0, and restart the node.";

/** Tries the devices in a namespace that ends at once. */
export async function testHost(search: FindToolOptions, isRoot: boolean): Promise<HostSupport> {
  if (!isRoot) return { reason: "the node does not run as root. Private networks need root." };
  const tun = readDeviceState("net/tun");
  if (tun !== "usable") return { reason: `/dev/net/tun is ${tun}. \`blixard node doctor\` shows the fix.` };
  try {
    for (const tool of TOOLS) findTool(tool, search);
    const { stdout, stderr } = await runCommand({
      command: findTool("unshare", search),
      args: ["--net", "--", findTool("ip", search), "-force", "-brief", "-batch", "-"],
      input: "link add test-vxlan type vxlan id 1 dstport 4789\nlink add test-wireguard type wireguard\nlink show\n",
      timeoutMs: TIMEOUT_MS,
    });
    if (stdout.includes("test-vxlan")) {
      if (!(await hasUserNamespaces(search))) return { reason: NO_USER_NAMESPACES };
      if (stdout.includes("test-wireguard") && hasTool("wg", search)) return { wireGuard: "kernel" };
      return { wireGuard: hasTool("wireguard-go", search) ? "program" : undefined };
    }
    if (stdout !== "")
      return { reason: "its kernel has no VXLAN. Load it with `modprobe vxlan`, and restart the node." };
    const words = stderr.trim().split("\n")[0] ?? "";
    return { reason: `it cannot create network namespaces (${words}). It needs CAP_SYS_ADMIN and CAP_NET_ADMIN.` };
  } catch (error) {
    const { message, hint = "" } = toBlixardError(error);
    return { reason: `${message}. ${hint}`.trim() };
  }
}

async function hasUserNamespaces(search: FindToolOptions): Promise<boolean> {
  const args = ["--user", "--", findTool("sh", search), "-c", ":"];
  return (await runCommand({ command: findTool("unshare", search), args, timeoutMs: TIMEOUT_MS })).code === 0;
}

function hasTool(name: string, search: FindToolOptions): boolean {
  return unlessThrown(() => findTool(name, search)) !== undefined;
}

const interfacesSchema = z.array(z.object({ mtu: z.optional(z.int()) }));

/** Returns the MTU of the interface that has the address. Behind NAT, none has it. */
export async function readPathMtu(host: NetworkTools, address: string): Promise<number> {
  const json = await host.run("ip", ["-json", "-4", "address", "show", "to", address]).catch(() => "");
  const mtu = matchJson(interfacesSchema, json)?.find((each) => each.mtu !== undefined)?.mtu ?? PATH_MTU.default;
  return Math.max(PATH_MTU.minimum, Math.min(mtu, PATH_MTU.maximum));
}

const keysSchema = z.object({ privateKey: z.base64(), publicKey: z.base64() });

/** Creates them on the first call. @throws BlixardError DISK_FULL, DATA_DIRECTORY_UNUSABLE */
export async function ensureWireGuardKeys(path: string): Promise<z.output<typeof keysSchema>> {
  const known = matchJson(keysSchema, await readOrEmpty(path));
  if (known !== undefined) return known;
  const { d = "", x = "" } = generateKeyPairSync("x25519").privateKey.export({ format: "jwk" });
  const toBase64 = (key: string): string => Buffer.from(key, "base64url").toString("base64");
  const keys = { privateKey: toBase64(d), publicKey: toBase64(x) };
  await replaceDurableFile(path, JSON.stringify(keys));
  return keys;
}
