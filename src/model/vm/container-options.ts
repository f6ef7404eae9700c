/** Reads the settings of a container that are texts with several parts, in the forms that Docker accepts. Pure. */
import { describe, invalid } from "../names.ts";
import { secretTargetRule } from "../secret/vm-secrets.ts";

/** Each function returns the parts of a text. @throws BlixardError INVALID_ARGUMENT with `field` */
export type OptionParser<Parts> = (text: string, field?: string) => Parts;

export interface Tmpfs {
  readonly path: string;
  /** As `mount -o` takes them. Later ones replace earlier ones. */
  readonly options: string;
}

const TMPFS_PATH = /^(?=.{1,200}$)(?:\/(?!\.\.?(?:\/|$))[^/\p{Cc}]+)+$/u;
const SYSTEM_PATH = /^\/(?:(?:proc|sys|run\/blixard|\.blixard)(?:\/|$)|(?:dev|etc)$)/;
const TMPFS_DEFAULTS = "rw,noexec,nosuid,nodev,mode=1777";
const TMPFS_OPTION =
  /^(?:r[ow]|defaults|a?sync|dirsync|(?:no)?(?:exec|suid|dev|mand|atime|diratime|relatime|strictatime)|size=\d{1,15}[kKmMgG%]?|nr_(?:inodes|blocks)=\d{1,15}[kKmMgG]?|mode=0?[0-7]{3,4}|[ug]id=\d{1,9})$/;

export const parseTmpfs: OptionParser<Tmpfs> = (text, field = "tmpfs") => {
  const [, given = "", list = ""] = /^([^:]*)(?::(.*))?$/s.exec(text) ?? [];
  const path = given.replace(/(?<=.)\/$/, "");
  if (!TMPFS_PATH.test(path) || SYSTEM_PATH.test(path)) {
    const hint = "Use an absolute path such as /tmp. The guest itself needs /, /dev, /etc, /proc and /sys.";
    throw invalid(field, `a tmpfs cannot be mounted at ${describe(given)}`, hint);
  }
  const options = list === "" ? [] : list.split(",");
  const unknown = options.find((option) => !TMPFS_OPTION.test(option));
  if (unknown === undefined) return { path, options: [TMPFS_DEFAULTS, ...options].join() };
  const hint = "Write options as for mount, such as /tmp:size=64m,mode=1770,uid=1000,exec.";
  throw invalid(field, `${describe(unknown)} is not an option of a tmpfs`, hint);
};

export const parseSysctl: OptionParser<{ readonly name: string; readonly value: string }> = (
  text,
  field = "sysctls",
) => {
  const [, name, value] =
    /^([a-z]+(?:\.[\w-]{1,64}){1,7})=([^\p{Cc}]{1,1024})$/u.exec(text.replaceAll("\t", " ")) ?? [];
  if (name !== undefined && value !== undefined) return { name, value };
  throw invalid(field, `${describe(text)} is not a sysctl`, "Write NAME=VALUE, such as net.core.somaxconn=1024.");
};

export interface Ulimit {
  readonly name: string;
  /** The kernel's number for the name. */
  readonly resource: number;
  /** `UNLIMITED`, or a number that may be too large for JavaScript. */
  readonly soft: string;
  readonly hard: string;
}

/** In the order of their numbers. */
const RESOURCES = [
  ...["cpu", "fsize", "data", "stack", "core", "rss", "nproc", "nofile", "memlock", "as", "locks", "sigpending"],
  ...["msgqueue", "nice", "rtprio", "rttime"],
];
const UNLIMITED = "-1";
/** The kernel refuses more than its setting fs.nr_open. */
export const MAXIMUM_OPEN_FILES = 1_048_576;

export const parseUlimit: OptionParser<Ulimit> = (text, field = "ulimits") => {
  const [, name = "", soft = "", hard = soft] = /^(\w+)=(-1|\d{1,18})(?::(-1|\d{1,18}))?$/.exec(text) ?? [];
  const resource = RESOURCES.indexOf(name);
  if (resource === -1) {
    const hint = `Write NAME=SOFT[:HARD], with -1 for no limit. The names are ${RESOURCES.toSorted().join(", ")}.`;
    throw invalid(field, `${describe(text)} is not a ulimit`, hint);
  }
  const sizeOf = (limit: string): number => (limit === UNLIMITED ? Infinity : Number(limit));
  if (sizeOf(soft) > sizeOf(hard)) {
    throw invalid(field, `the soft limit of ${name} is above its hard limit`, "Write the lower limit first.");
  }
  if (name === "nofile" && sizeOf(hard) > MAXIMUM_OPEN_FILES) {
    throw invalid(field, "Linux limits the open files of a process", `Use at most nofile=${MAXIMUM_OPEN_FILES}.`);
  }
  return { name, resource, soft, hard };
};

const IPV4 = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/;

export const parseExtraHost: OptionParser<{ readonly name: string; readonly address: string }> = (
  text,
  field = "extraHosts",
) => {
  const [, name = "", given = ""] = /^(\w[\w.-]{0,252})[=:](.*)$/.exec(text) ?? [];
  const address = given.replace(/^\[(.*)\]$/, "$1");
  if (IPV4.test(address) || (/^[\da-f:.]+$/i.test(address) && URL.canParse(`http://[${address}]`)))
    return { name, address };
  if (address === "host-gateway") {
    const hint = "Give the address of the machine, and allow it with --egress-range.";
    throw invalid(field, "a VM can move between nodes, so it has no host-gateway", hint);
  }
  throw invalid(field, `${describe(text)} is not a host with an address`, "Write NAME=ADDRESS, such as db=10.0.0.5.");
};

/** The mode is octal. Without a path, it is that of all other secret files. */
export const parseSecretMode: OptionParser<{ readonly path: string | undefined; readonly mode: string }> = (
  text,
  field = "secretModes",
) => {
  const [, path, mode] = /^(?:(\/.*)=)?(?:0o?)?([0-7]{3})$/.exec(text) ?? [];
  if (mode !== undefined && (path === undefined || secretTargetRule.pattern.test(path))) return { path, mode };
  const hint = 'Write an octal mode such as "0400", or for one file "/run/secrets/key=0400".';
  throw invalid(field, `${describe(text)} is not a mode`, hint);
};
