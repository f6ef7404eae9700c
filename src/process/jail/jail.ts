/**
 * The jail for programs that read a stranger's bytes. docs/explanation/security.md lists them.
 *
 *   [network] → [own devices] → bubblewrap ─fork─► [bubblewrap's init ─fork─►] setpriv → program
 *
 * Each arrow is an exec call. bubblewrap makes the namespaces and an empty root, and stays as a small parent that only
 * waits. setpriv then changes the user and removes the capabilities.
 *
 * A program that must end with its caller runs below bubblewrap's init, and is killed with it: see `spawn.ts`. Any other
 * program is the first process of its PID namespace, so it gets only the signals that it handles, SIGKILL and SIGSTOP.
 *
 * A descriptor of a folder leads out of the root, so never pass one to a program. Name the folder in its rules.
 *
 * bubblewrap runs as root. A user namespace would need no root, but it opens much of the kernel, and gives no program a
 * user of its own on the host. Settings of systemd would not apply to a node without systemd. bubblewrap's outer
 * process drops all capabilities, so only its init, which belongs to root, can kill a program of another user when the
 * caller ends.
 */
import { dirname } from "node:path";
import { findTool, type FindToolOptions, toolEnvironment } from "../find-tool.ts";
import type { Jail, SpawnOptions } from "../spawn.ts";
import { type Device, grantDevices } from "./own-devices.ts";
import { planProcessLimit } from "./process-limit.ts";
import { type Mount, planReadableFiles } from "./program-files.ts";
import { planSystemCallFilter } from "./system-call-filter.ts";
import type { JailUser } from "./user-ids.ts";

export interface JailRules {
  /** Undefined: the node is not root. Then only `no_new_privs`, the folder and the limits apply. */
  readonly user: JailUser | undefined;
  /** The only additional groups of that user. */
  readonly groups?: readonly number[];
  /** Its working directory, which it may change as far as the modes of the files allow. Default: the empty root. */
  readonly folder?: string | undefined;
  /** Files and folders that it sees at their paths, and cannot change. Those that do not exist are left out. */
  readonly reads?: readonly string[];
  /** Further folders like `folder`. */
  readonly writes?: readonly string[];
  /**
   * A folder like those, whose path somebody else could turn into a link. Pass its descriptor in `extra`, where it gets
   * this number. bubblewrap checks that it has mounted that folder, and closes the descriptor before the program starts.
   */
  readonly openFolder?: { readonly descriptor: number; readonly path: string } | undefined;
  /** Symbolic links in its root, each with its target. */
  readonly links?: Readonly<Record<string, string>>;
  /** Programs that it starts. */
  readonly starts?: readonly string[];
  /** Default `none`. Another network is given by its namespace, or by a command of ip(8) that prepares an empty one. */
  readonly network?: "none" | "host" | { readonly namespacePath: string } | { readonly ipCommand: string };
  /** It looks up names. The folder has the host's present `resolv.conf`: see `resolver-copy.ts`. */
  readonly resolverDir?: string | undefined;
  readonly devices?: readonly Device[];
  /**
   * The names are written without the prefix, for example `net_admin`. Default: none. With one that overrides the
   * owners or modes of files, it gets neither /proc nor devices, because it could change those of the host. Then give
   * it only pipes as descriptors.
   */
  readonly capabilities?: readonly string[];
  /**
   * Capabilities for a program that demands them, but works without. It gets them in a user namespace that owns nothing,
   * so they allow nothing. It cannot have `capabilities` as well.
   */
  readonly nominalCapabilities?: readonly string[];
  /** setns(2) succeeds without any effect. Even to enter its own namespace, a program would need `sys_admin`. */
  readonly ignoresSetns?: boolean;
  /** Setting SO_REUSEADDR succeeds without any effect. With that option, every user of the host could take a UDP port over. */
  readonly ignoresAddressReuse?: boolean;
  /** It may talk to nftables, which also needs `net_admin`. */
  readonly usesNftables?: boolean;
  /** Setting the MTU of an interface succeeds without any effect. A program would need `net_admin` for it. */
  readonly ignoresMtuChanges?: boolean;
  /**
   * A program in another network that opens its own ports on the host, as HAProxy does. Pass a descriptor of the host's
   * network in `extra`, where it gets this number. The program finds it as the namespace `host` of ip-netns(8). It starts
   * as root, and must change to `user` before it accepts a client. The kernel then removes its capabilities.
   */
  readonly opensHostPorts?: { readonly descriptor: number };
  readonly usesIoUring?: boolean;
  /** Options of prlimit(1), for example `--nofile=1024`. */
  readonly limits?: readonly string[];
  readonly niceness?: number | undefined;
}

/** Add the arguments, and pass it to `spawnProcess` or `runCommand`. */
export interface JailedProgram extends Required<Pick<SpawnOptions, "command" | "environment">> {
  readonly cwd: string;
  readonly jail: Jail;
}

/** A node that runs as root needs these programs. */
export const JAIL_TOOLS = ["bwrap", "setpriv", "prlimit", "unshare", "mount"] as const;

/** bubblewrap needs the first one to enter the folder, and setpriv needs the others. The program keeps none. */
const ENTRY_CAPABILITIES = ["dac_override", "setuid", "setgid", "setpcap"];
const FILE_CAPABILITIES = ["chown", "dac_override", "dac_read_search", "fowner"];
const HOST_PORT_CAPABILITIES = ["sys_admin", "net_bind_service", "setuid", "setgid"];
const NAME_FILES = ["/etc/hosts", "/etc/nsswitch.conf"];

/** @param command an absolute path. @throws BlixardError TOOL_MISSING */
export function jailProgram(command: string, rules: JailRules, tools: FindToolOptions): JailedProgram {
  const { user, niceness, folder: cwd = "/" } = rules;
  const limits = [...planProcessLimit(user), ...(rules.limits ?? [])];
  const setpriv = findTool("setpriv", tools);
  const limited = [
    ...(limits.length === 0 ? [] : [findTool("prlimit", tools), ...limits, "--"]),
    ...(niceness === undefined ? [] : [findTool("nice", tools), "-n", String(niceness), "--"]),
  ];
  const environment = toolEnvironment(command, tools);
  if (user === undefined) {
    return { command, cwd, environment, jail: { wrapper: [...limited, setpriv, "--no-new-privs", "--"] } };
  }
  const grant = grantDevices(rules.devices ?? [], tools);
  const wrapper = [...limited, ...planNetwork(rules, tools), ...grant.wrapper, findTool("bwrap", tools)];
  const nominal = planNominalRights(rules, tools);
  const startsAsRoot = rules.opensHostPorts !== undefined;
  const capabilities = startsAsRoot ? HOST_PORT_CAPABILITIES : (nominal?.capabilities ?? rules.capabilities ?? []);
  const args = [
    ...["--unshare-pid", "--unshare-ipc", "--unshare-uts", "--new-session"],
    ...planRoot([setpriv, command, ...(rules.starts ?? []), ...(nominal?.starts ?? [])], rules, tools),
    ...["--cap-drop", "ALL"],
    ...[...ENTRY_CAPABILITIES, ...capabilities].flatMap((name) => ["--cap-add", `cap_${name}`]),
    ...["--chdir", cwd, "--", setpriv],
    ...planRights(startsAsRoot ? { ...user, uid: 0 } : user, [...(rules.groups ?? []), ...grant.groups], capabilities),
    ...(nominal?.words ?? []),
  ];
  const filter = planSystemCallFilter(rules)?.toString("base64");
  return { command, cwd, environment, jail: { wrapper, sandbox: { args, filter } } };
}

/** bubblewrap's own option would also start the loopback interface, for which the guardian has no capability. */
function planNetwork({ network = "none" }: JailRules, tools: FindToolOptions): readonly string[] {
  if (network === "host") return [];
  const empty = [findTool("unshare", tools), "--net", "--"];
  if (network === "none") return empty;
  if ("namespacePath" in network) return [findTool("nsenter", tools), `--net=${network.namespacePath}`, "--"];
  return [...empty, "/bin/sh", "-c", '"$0" $1 && shift && exec "$@"', findTool("ip", tools), network.ipCommand];
}

function planRoot(programs: readonly string[], rules: JailRules, tools: FindToolOptions): readonly string[] {
  const { folder, reads = [], writes = [], devices = [], resolverDir, openFolder, opensHostPorts } = rules;
  const names = resolverDir === undefined ? [] : [...NAME_FILES, resolverDir];
  const overridesModes = rules.capabilities?.some((name) => FILE_CAPABILITIES.includes(name)) ?? false;
  const shownDevices = overridesModes ? [] : ["null", "urandom", ...devices];
  const mounts: readonly Mount[] = [
    ...planReadableFiles(programs, [...reads, ...names], tools),
    ...(resolverDir === undefined ? [] : [["--symlink", `${resolverDir}/resolv.conf`, "/etc/resolv.conf"] as const]),
    ...[...(folder === undefined ? [] : [folder]), ...writes].map((path) => ["--bind", path, path] as const),
    ...Object.entries(rules.links ?? {}).map(([path, target]) => ["--symlink", target, path] as const),
    ...(openFolder === undefined ? [] : [["--bind-fd", `${openFolder.descriptor}`, openFolder.path] as const]),
    ...(opensHostPorts === undefined
      ? []
      : [["--symlink", `/proc/self/fd/${opensHostPorts.descriptor}`, "/var/run/netns/host"] as const]),
    // A device that the host lacks is left out, so that the program reports it.
    ...shownDevices.map((name) => ["--dev-bind-try", `/dev/${name}`, `/dev/${name}`] as const),
  ];
  // Only root could pass the folders that bubblewrap makes by itself.
  const parents = new Set(mounts.map(([, , path]) => dirname(path)).filter((path) => path !== "/"));
  const proc = overridesModes ? [] : ["--proc", "/proc"];
  return [...[...parents].flatMap((path) => ["--dir", path]), ...mounts.flat(), ...proc, "--remount-ro", "/"];
}

function planRights(
  { uid, gid }: JailUser,
  groups: readonly number[],
  capabilities: readonly string[],
): readonly string[] {
  return [
    `--reuid=${uid}`,
    `--regid=${gid}`,
    groups.length === 0 ? "--clear-groups" : `--groups=${groups.join(",")}`,
    ...keepOnly(capabilities),
    "--no-new-privs",
    "--",
  ];
}

/** Some hosts allow a user namespace only with `sys_admin`. A process that enters one loses all its capabilities outside. */
function planNominalRights({ nominalCapabilities }: JailRules, tools: FindToolOptions) {
  if (nominalCapabilities === undefined) return undefined;
  const unshare = findTool("unshare", tools);
  const reduce = [findTool("setpriv", tools), ...keepOnly(nominalCapabilities), "--"];
  return { capabilities: ["sys_admin"], starts: [unshare], words: [unshare, "--user", "--keep-caps", "--", ...reduce] };
}

function keepOnly(capabilities: readonly string[]): readonly string[] {
  const kept = ["-all", ...capabilities.map((name) => `+${name}`)].join(",");
  return ["bounding-set", "inh-caps", "ambient-caps"].map((set) => `--${set}=${kept}`);
}
