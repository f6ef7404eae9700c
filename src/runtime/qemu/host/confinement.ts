/**
 * Limits what QEMU may do on the host.
 *
 * If the node runs as root, each VM gets its own user, no capabilities, its own System V IPC, its own nodes of the
 * devices that it needs and, unless QEMU needs the host's network, a network without connections. Each program of the
 * wrapper replaces itself with the next one, so QEMU is a direct child of the guardian. A PID namespace would need another
 * process between them, and is not necessary: QEMU cannot send signals to processes of other users.
 */
import { readFileSync } from "node:fs";
import { BlixardError } from "#base/errors.ts";
import { egressUserOf } from "#network/egress-users.ts";
import { dropRights, NOBODY, type UnprivilegedUser } from "#process/drop-rights.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import type { Device } from "#process/own-devices.ts";
import { vmDigest } from "#process/vm-digest.ts";

export type GuestUser = UnprivilegedUser;

export interface Confinement {
  /** User of the VM's QEMU, who also owns its disks. Undefined: the node's own user. */
  userOf(vmId: string): GuestUser | undefined;
  /** Group of a template's memory file, which the QEMU of each of its VMs opens for writing. Undefined: the node's own. */
  templateGroupOf(digest: string): number | undefined;
  /** Beginning of QEMU's command line. */
  wrapperFor(vmId: string, options: WrapperOptions): readonly string[];
}

export interface WrapperOptions {
  readonly needsHostNetwork: boolean;
  /** The devices that it opens. */
  readonly devices?: readonly Device[];
  /** It runs in a group whose connections the egress guard checks. */
  readonly isKeptFromHost?: boolean;
  /** It publishes ports below 1024. */
  readonly hasLowPorts?: boolean;
  /** Path of the network namespace that has its tap interface, if that is not the host's. */
  readonly networkNamespace?: string | undefined;
  /** Default: it ends with its parent. */
  readonly outlivesDaemon?: boolean;
  /** Of the template that the guest continues from. */
  readonly templateGroup?: number | undefined;
}

export interface ConfinementOptions {
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
  /** Name of one user for all guests. Default: a separate one for each VM. Only as root. */
  readonly user: string | undefined;
}

// systemd's table of user ids (UIDS-GIDS) leaves 0x70000000 to 0x7ffdffff to nobody.
const FIRST_UID = 0x70000000;
const UID_BITS = 24;
// The second range is that of network/egress-users.ts. The third is for groups of templates.
const FIRST_TEMPLATE_GID = FIRST_UID + 2 * 2 ** UID_BITS;
// The control plane has priority, so that it answers while guests are busy.
const NICENESS = 5;

/** @throws BlixardError TOOL_MISSING, CONFIG_INVALID if the user does not exist */
export function createConfinement(options: ConfinementOptions): Confinement {
  const nice = [findTool("nice", options.tools), "-n", String(NICENESS), "--"];
  const { tools } = options;
  if (!options.isRoot) {
    const ownUser = [...dropRights({ user: undefined, hasNetwork: true, tools }), ...nice];
    return {
      userOf: () => undefined,
      templateGroupOf: () => undefined,
      wrapperFor: () => ownUser,
    };
  }
  // Reported when the node starts, not with the first VM.
  findTool("unshare", tools);
  const shared = options.user === undefined ? undefined : readUser(options.user);
  const hasOwnUsers = coversUids(readFileSync("/proc/self/uid_map", "utf8"));

  function userOf(vmId: string): GuestUser {
    if (shared !== undefined) return shared;
    if (!hasOwnUsers) return NOBODY;
    return ownUser(FIRST_UID, vmId);
  }

  return {
    userOf,
    templateGroupOf: (digest) =>
      hasOwnUsers && shared === undefined ? ownUser(FIRST_TEMPLATE_GID, digest).gid : userOf("").gid,
    wrapperFor(
      vmId,
      {
        needsHostNetwork,
        devices = [],
        networkNamespace,
        isKeptFromHost = false,
        hasLowPorts = false,
        templateGroup,
        outlivesDaemon = false,
      },
    ) {
      const own = userOf(vmId);
      const user = isKeptFromHost ? { ...own, gid: egressUserOf(vmId).gid } : own;
      const groups = [templateGroup, isKeptFromHost ? own.gid : undefined].filter((group) => group !== undefined);
      const enter =
        networkNamespace === undefined ? [] : [findTool("nsenter", tools), `--net=${networkNamespace}`, "--"];
      const hasNetwork = needsHostNetwork || networkNamespace !== undefined;
      const rights = dropRights({
        user,
        groups,
        devices,
        hasNetwork,
        hasLowPorts,
        outlivesParent: outlivesDaemon,
        tools,
      });
      return [...enter, ...rights, ...nice];
    },
  };
}

function ownUser(firstUid: number, vmId: string): GuestUser {
  const uid = firstUid + vmDigest(vmId).readUIntBE(0, UID_BITS / 8);
  return { uid, gid: uid };
}

/** @param uidMap each line has the first ID inside the user namespace, the first one outside, and their number */
export function coversUids(uidMap: string): boolean {
  return uidMap.split("\n").some((line) => {
    const [first = Number.NaN, , count = 0] = line.trim().split(/\s+/).map(Number);
    return first <= FIRST_UID && first + count >= FIRST_TEMPLATE_GID + 2 ** UID_BITS;
  });
}

function readUser(name: string): GuestUser {
  const user = parsePasswd(readFileSync("/etc/passwd", "utf8"), name);
  if (user === undefined || user.uid === 0) {
    throw new BlixardError("CONFIG_INVALID", `runtime.user: guests cannot run as ${JSON.stringify(name)}`, {
      hint: "Set runtime.user to an existing user other than root, or remove the setting: each VM then gets its own user.",
    });
  }
  return user;
}

export function parsePasswd(text: string, name: string): GuestUser | undefined {
  const fields = text.split("\n").map((line) => line.split(":"));
  const [, , uid, gid] = fields.find(([user]) => user === name) ?? [];
  return uid === undefined || gid === undefined ? undefined : { uid: Number(uid), gid: Number(gid) };
}
