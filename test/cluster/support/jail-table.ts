/** Compares processes with the tables of docs/explanation/security.md, section "The jail". */
import { readdirSync, readFileSync, readlinkSync, statSync } from "node:fs";
import { basename, join } from "node:path";
import { idRanges, RANGE_SIZE } from "#process/jail/user-ids.ts";

export interface Row {
  /** The name of the program or script, and words that its command line has. */
  readonly words: readonly string[];
  readonly user: string;
  readonly capabilities: readonly string[];
  /** It has its capabilities only while it is root. Afterwards, they remain in sets that allow nothing. */
  readonly dropsCapabilities: boolean;
  readonly hasNetwork: boolean;
}

export interface SeenProcess {
  readonly argv: readonly string[];
  readonly status: string;
  /** The kinds of namespaces that it shares with the process that it is compared with. */
  readonly sharedNamespaces: readonly string[];
  /** It has a user namespace of its own, so its capabilities do not apply to the others, which root has made. */
  readonly hasOwnUsers: boolean;
  readonly interfaces: readonly string[];
  /** Which of the asked files it has a path to. */
  readonly visible: readonly string[];
  /** Such a descriptor would lead out of its root. */
  readonly openFolders: readonly string[];
}

const FIRST_IDS: Readonly<Record<string, number>> = {
  VM: idRanges.guests,
  relay: idRanges.relays,
  network: idRanges.networkPrograms,
  import: idRanges.converters,
  fixed: idRanges.fixed,
};

/** By their numbers in linux/capability.h. */
const CAPABILITIES: Readonly<Record<string, number>> = {
  chown: 0,
  dac_override: 1,
  fowner: 3,
  fsetid: 4,
  setgid: 6,
  setuid: 7,
  net_bind_service: 10,
  net_admin: 12,
  net_raw: 13,
  sys_admin: 21,
  mknod: 27,
  setfcap: 31,
};

export function readRows(): readonly Row[] {
  const page = readFileSync(join(import.meta.dirname, "../../../docs/explanation/security.md"), "utf8");
  const [, section = ""] = /^## The jail$([^]*?)^## /m.exec(page) ?? [];
  const quoted = (cell: string): string[] => [...cell.matchAll(/`([^`]+)`/g)].map(([, text = ""]) => text);
  return section.split("\n").flatMap((line) => {
    const [, programs = "", user = "", capabilities = "", network = ""] = line.split("|").map((cell) => cell.trim());
    if (user !== "root" && !Object.hasOwn(FIRST_IDS, user)) return [];
    const rest = {
      user,
      capabilities: quoted(capabilities),
      dropsCapabilities: capabilities.startsWith("none once"),
      hasNetwork: network !== "none",
    };
    return quoted(programs).map((program) => ({ words: program.split(" "), ...rest }));
  });
}

/** Undefined: it has ended, or has become another program meanwhile. */
export function readProcess(pid: number, comparedPid: number, files: readonly string[]): SeenProcess | undefined {
  const read = (name: string): string => readFileSync(`/proc/${pid}/${name}`, "utf8");
  const find = (path: string) => statSync(`/proc/${pid}/${path}`, { throwIfNoEntry: false });
  const shares = (kind: string) =>
    readlinkSync(`/proc/${pid}/ns/${kind}`) === readlinkSync(`/proc/${comparedPid}/ns/${kind}`);
  try {
    const commandLine = read("cmdline");
    const seen = {
      argv: commandLine.split("\0").slice(0, -1),
      status: read("status"),
      sharedNamespaces: ["pid", "mnt", "ipc", "uts"].filter(shares),
      hasOwnUsers: !shares("user"),
      interfaces: [...read("net/dev").matchAll(/^ *(\S+):/gm)].map(([, name = ""]) => name),
      visible: files.filter((path) => find(`root${path}`) !== undefined),
      openFolders: readdirSync(`/proc/${pid}/fd`)
        .filter((fd) => find(`fd/${fd}`)?.isDirectory() === true && !isInJail(pid, fd))
        .map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`)),
    };
    return commandLine !== "" && commandLine === read("cmdline") ? seen : undefined;
  } catch {
    return undefined;
  }
}

function isInJail(pid: number, fd: string): boolean {
  const [, mountId] = /^mnt_id:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/fdinfo/${fd}`, "utf8")) ?? [];
  return new RegExp(`^${mountId} `, "m").test(readFileSync(`/proc/${pid}/mountinfo`, "utf8"));
}

/** The rows that describe this program and its user. */
export function findRows({ argv, status }: SeenProcess, rows: readonly Row[]): readonly Row[] {
  const [program = "", ...args] = argv;
  const script = basename(program) === "node" ? args.find((word) => word.endsWith(".js")) : undefined;
  const name = basename(script ?? program);
  const uid = Number(/^Uid:\s*(\d+)/m.exec(status)?.[1]);
  return rows.filter(({ words: [first, ...others], user }) => {
    if (first !== name || !others.every((word) => args.includes(word))) return false;
    // The programs that make the jail change their user just before they become another program.
    if (user === "root") return uid === 0 || name === "setpriv" || (name === "unshare" && args[0] === "--user");
    const firstId = FIRST_IDS[user] ?? Number.NaN;
    return uid >= firstId && uid < firstId + RANGE_SIZE;
  });
}

/** What the process has beyond its row. */
export function findExcess(seen: SeenProcess, row: Row): readonly string[] {
  if (row.user === "root") return [];
  const allowed = row.capabilities.reduce((mask, name) => mask | (1n << BigInt(CAPABILITIES[name] ?? 63)), 0n);
  const sets = seen.hasOwnUsers ? [] : [...seen.status.matchAll(/^(Cap\w+):\s*(\w+)$/gm)];
  return [
    ...sets.filter(([, , mask]) => (BigInt(`0x${mask}`) & ~allowed) !== 0n).map(([line]) => line),
    ...(seen.status.match(/^(?:NoNewPrivs:\t0|Seccomp:\t0|[UG]id:.*\b0\b.*|Groups:.*\b0\b.*)$/gm) ?? []),
    ...(row.dropsCapabilities ? (seen.status.match(/^Cap(?:Prm|Eff|Amb):\t0*[1-9a-f].*$/gm) ?? []) : []),
    ...seen.sharedNamespaces.map((kind) => `the node's ${kind} namespace`),
    ...(row.hasNetwork || !seen.interfaces.includes("eth0") ? [] : ["the node's network"]),
    ...seen.visible.map((path) => `a path to ${path}`),
    ...seen.openFolders.map((path) => `a descriptor of ${path}`),
  ];
}
