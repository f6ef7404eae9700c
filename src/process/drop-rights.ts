/**
 * Command line prefix for programs that process untrusted data: a guest's hypervisor, or a converter of disk images. It
 * removes the node's privileges as far as possible. It is a chain of exec calls, so the child process is the program
 * itself.
 */
import { findTool, type FindToolOptions } from "./find-tool.ts";
import { type Device, grantDevices } from "./jail/own-devices.ts";

export interface UnprivilegedUser {
  readonly uid: number;
  readonly gid: number;
}

/** This user owns no files. */
export const NOBODY: UnprivilegedUser = { uid: 65534, gid: 65534 };

export interface DropRightsOptions {
  /** Only root can change the user. Undefined: our own user. */
  readonly user: UnprivilegedUser | undefined;
  /** The only additional groups of that user. */
  readonly groups?: readonly number[];
  /** That user may open these devices. Without a user, the modes on the host decide. */
  readonly devices?: readonly Device[];
  readonly hasNetwork: boolean;
  /** It keeps the one capability to listen on ports below 1024. */
  readonly hasLowPorts?: boolean;
  /** Default: it is killed when its parent ends. */
  readonly outlivesParent?: boolean;
  readonly tools: FindToolOptions;
}

/** @throws BlixardError TOOL_MISSING */
export function dropRights({
  user,
  groups = [],
  devices = [],
  hasNetwork,
  hasLowPorts = false,
  outlivesParent = false,
  tools,
}: DropRightsOptions): readonly string[] {
  const setpriv = findTool("setpriv", tools);
  if (user === undefined) return [setpriv, "--no-new-privs", "--"];
  const kept = hasLowPorts ? ",+net_bind_service" : "";
  const grant = grantDevices(devices, tools);
  const allGroups = [...groups, ...grant.groups];
  return [
    ...grant.wrapper,
    findTool("unshare", tools),
    "--ipc",
    "--uts",
    ...(hasNetwork ? [] : ["--net"]),
    "--",
    setpriv,
    `--reuid=${user.uid}`,
    `--regid=${user.gid}`,
    allGroups.length === 0 ? "--clear-groups" : `--groups=${allGroups.join(",")}`,
    "--no-new-privs",
    `--bounding-set=-all${kept}`,
    `--inh-caps=-all${kept}`,
    ...(hasLowPorts ? [`--ambient-caps=-all${kept}`] : []),
    // Changing the user clears the parent-death signal, so it must be set afterwards.
    ...(outlivesParent ? [] : ["--pdeathsig=KILL"]),
    "--",
  ];
}
