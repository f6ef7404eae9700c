/** Determines from the end of its log why a member exited. Pure. */
import * as z from "zod/mini";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import type { ExitStatus } from "#process/spawn.ts";

interface Symptom {
  readonly text: RegExp;
  readonly code: ErrorCode;
  readonly message: string;
  readonly hint: string;
}

/** This is safe, because a node never deletes VMs that its store does not know. */
export const REPAIR_HINT =
  "Restore the folder etcd/ of the data directory from a backup. Or move it away and start again with an empty store: the node keeps its VMs and images, and `blixard trash restore --all-orphans` brings the VMs back.";

/** Reasons for a failed start that are not problems with its data. */
const SURROUNDINGS = /address already in use|listen|tls|certificate/i;

const REMOVED = /the member has been permanently removed from the cluster|removed itself from the cluster/i;
/**
 * The member has applied its own removal. etcd 3.4.23 then runs for another second, and may crash in that time. It has
 * been removed all the same.
 */
const APPLIED_OWN_REMOVAL = /"msg":"removed member".*"local-member-id":"(\w+)","removed-remote-peer-id":"\1"/;

const CORRUPT: Symptom = {
  text: /crc mismatch|wal: .*(corrupt|not found|slice bounds|max entry size|conflict)|failed to (read|open|recover|load) (the )?(wal|snapshot|v3 backend)|failed to find (database )?snapshot|invalid database|database file .*(corrupt|invalid)|version mismatch|checksum error|freepages|failed to open database|fatal error: fault|failed to get all reachable pages|unexpected (fault|EOF)|tocommit\(\d+\) is out of range|no such snapshot|walpb: |snappb: |proto: |panic: (runtime|page|invalid|assertion)/i,
  code: "DATA_DIRECTORY_CORRUPT",
  message: "the store's data directory is corrupt",
  hint: REPAIR_HINT,
};

const symptoms: readonly Symptom[] = [
  {
    text: /^(?:bwrap|setpriv|unshare): /m,
    code: "TOOL_FAILED",
    message: "the jail for the store cannot be made",
    hint: "Run `blixard node doctor`. A node that runs as root must be allowed to make namespaces and mounts, also by AppArmor.",
  },
  {
    text: /file descriptor limit|too many open files|failed to create new OS thread|pthread_create failed|cannot allocate memory|out of memory/i,
    code: "RESOURCES_EXHAUSTED",
    message: "the store has too little memory, or too few threads or open files",
    hint: "Raise the limits of the node's service (`MemoryMax`, `TasksMax`, `LimitNOFILE`).",
  },
  {
    text: /file too large/i,
    code: "DATA_DIRECTORY_UNUSABLE",
    message: "the store may not write files as large as it needs",
    hint: "Raise the limit on the size of files (`LimitFSIZE`, `ulimit -f`).",
  },
  {
    text: /no space left on device|disk quota exceeded/i,
    code: "DISK_FULL",
    message: "the disk of the store's data directory is full",
    hint: "Free some space on that disk; at least 256 MiB are needed.",
  },
  {
    text: /cannot be downgraded|lower than determined cluster version|invalid downgrade|downgrade to .* not allowed|version \W*[\d.]+\W* is not supported/i,
    code: "TOOL_TOO_OLD",
    message: "this etcd is older than the one that wrote the data directory",
    hint: "Use an etcd of the newer version.",
  },
  {
    // Before 3.5.20, etcd did not store promotions where 3.6 reads them (etcd-io/etcd#19557). Debian 13 has 3.5.16.
    text: /"level":"fatal".*too many learner members/,
    code: "STORE_UNAVAILABLE",
    message: "this etcd cannot use the data of an early release of etcd 3.5",
    hint: "Run all servers with the latest release of etcd 3.5 first.",
  },
  {
    text: /permission denied|operation not permitted/i,
    code: "DATA_DIRECTORY_UNUSABLE",
    message: "the store's data directory cannot be used by this user",
    hint: "Make the user that runs the node the owner of its data directory.",
  },
  {
    text: /input\/output error|read-only file system/i,
    code: "DATA_DIRECTORY_UNUSABLE",
    message: "the disk of the store's data directory fails",
    hint: "See `dmesg` for what is wrong with the disk.",
  },
  CORRUPT,
];

/**
 * Messages about connections to other members. A crashed neighbour causes an "unexpected EOF", which does not mean
 * damaged data.
 */
const ABOUT_OTHERS = /"caller":"rafthttp\/|"remote-(peer|member)-id"/;

const LAST_LINES = 5;

function isComplaintAboutData(line: string, dataDir: string): boolean {
  if (SURROUNDINGS.test(line)) return false;
  return line.startsWith("panic:") || (/"level":"(fatal|panic)"/.test(line) && line.includes(dataDir));
}

/**
 * @param lines end of its log, oldest first
 * @param isStarting it was never ready, so a panic or an error about its files will repeat with the same data
 */
export function diagnoseMemberEnd(
  exit: ExitStatus,
  lines: readonly string[],
  dataDir: string,
  isStarting = false,
): BlixardError {
  const text = lines.join("\n");
  if ((exit.code === 0 && REMOVED.test(text)) || APPLIED_OWN_REMOVAL.test(text)) return removedError();
  // Usually the last message is the most important one. But a full disk is followed by a panic, so the order matters.
  const ownText = lines.filter((line) => !ABOUT_OTHERS.test(line)).join("\n");
  const symptom =
    symptoms.find((known) => known.text.test(ownText)) ??
    (isStarting && tellingLines(lines).some((line) => isComplaintAboutData(line, dataDir)) ? CORRUPT : undefined);
  const how = exit.signal === undefined ? `exit code ${exit.code ?? "unknown"}` : exit.signal;
  const cause = new Error(`etcd ended with ${how}; it wrote last:\n${tellingLines(lines).map(shorten).join("\n")}`);
  if (symptom === undefined) {
    const hint = "See its log: etcd.log in the data directory.";
    return new BlixardError("STORE_UNAVAILABLE", "the consensus member ended", { cause, hint });
  }
  return new BlixardError(symptom.code, `${symptom.message} (${dataDir})`, { cause, hint: symptom.hint });
}

/**
 * Returns whether every further start will fail until somebody restarts the node. Most problems of a machine pass, or
 * somebody repairs them: a full disk, wrong permissions, a package that is being upgraded.
 * @param hasFailedToStart the member did not serve with this data
 */
export function isFinalProblem({ code }: BlixardError, hasFailedToStart: boolean): boolean {
  return code === "MEMBER_REMOVED" || (code === "DATA_DIRECTORY_CORRUPT" && hasFailedToStart);
}

const MAXIMUM_LINE_LENGTH = 500;
const TELLING = /^\{|^(panic|fatal error|unexpected fault|\[signal)/;

/** Omits stack frames, unless there is nothing else. */
function tellingLines(lines: readonly string[]): readonly string[] {
  const telling = lines.filter((line) => TELLING.test(line));
  return (telling.length > 0 ? telling : lines).slice(-LAST_LINES);
}

/** Converts a line of etcd's JSON log to "level message error". Other lines are unchanged. */
function shorten(line: string): string {
  const record = matchJson(logRecord, line);
  const readable = record && [record.level, record.msg, record.error].filter((part) => part !== "").join(": ");
  return (readable ?? line).slice(0, MAXIMUM_LINE_LENGTH);
}

const logRecord = z.object({ level: z.string(), msg: z.string(), error: z.prefault(z.string(), "") });

/** A member that was removed never runs again. Users see this only if the node knows no other server. */
export function removedError(): BlixardError {
  return new BlixardError("MEMBER_REMOVED", "this node's consensus member was removed from its cluster", {
    hint: "Create a token on another node with `blixard cluster token create --role node --name NODE`, and start this one once with `--join TOKEN@HOST:PORT`.",
  });
}
