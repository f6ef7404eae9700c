/** A finding says that something is wrong at this moment. It becomes a problem when it has lasted for its grace. */
import { hash } from "node:crypto";
import type { ProblemEvidence } from "#gen/api/blixard/v1/problem_pb.ts";
import type { EvidenceQuery } from "#model/log/log-query.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ServiceNames } from "../stacks/service-of.ts";

/** docs/how-to/problems.md describes each kind. */
export type ProblemKind =
  | "no_quorum"
  | "no_leader"
  | "store_alarm"
  | "cluster_down"
  | "node_down"
  | "daemon_silent"
  | "drive_failed"
  | "disks_damaged"
  | "node_warning"
  | "cluster_warning"
  | "task_failing"
  | "apply_failed"
  | "release_failed"
  | "crash_loop"
  | "down"
  | "no_backend"
  | "requests_failing"
  | "job_failed"
  | "disk_filling"
  | "connections_filling"
  | "copy_missing"
  | "copies_differ"
  | "backup_failed"
  | "backup_late"
  | "backup_damaged"
  | "certificate_expiring"
  | "older_kernel"
  | "telemetry_lost"
  | "network_broken"
  | "unhealthy";

export interface Subject {
  readonly kind: string;
  readonly name: string;
}

export interface Identity {
  readonly kind: ProblemKind;
  /** It is `OF_CLUSTER` or the name of a project. */
  readonly project: string;
  readonly subject: Subject;
  /** Each failed release is news, and the silence of one must not cover the next. A summary has its cause here. */
  readonly attempt?: number | string | undefined;
}

/** The findings of one kind in one project become a single problem if they have the same key. */
export interface SharedCause {
  /** A later finding with this key makes no message of its own, so it must name a real cause, and not just a symptom. */
  readonly key: string;
  /** These end the title of the summary, for one subject and for several: "waits for a node", "wait for a node". */
  readonly predicates: readonly [one: string, many: string];
}

/** `Problem` in the API describes the texts. They need neither a final period nor the project in their commands. */
export interface Finding extends Identity {
  readonly severity: "failure" | "warning";
  readonly title: string;
  readonly reason: string;
  readonly response?: string | undefined;
  readonly advice: string;
  readonly path: string;
  readonly traceId?: string | undefined;
  /** Default: the time at which the leader first saw it. */
  readonly sinceMs?: number | undefined;
  /** What passes within this time is normal operation, such as a boot or a restart. */
  readonly graceMs: number;
  /** It follows from the first of these that is found too. */
  readonly causes?: readonly Identity[] | undefined;
  /** The cluster has taken the change back, or replaced what was lost. So an outage is news, and does not follow from it. */
  readonly isContained?: boolean | undefined;
  readonly sharedCause?: SharedCause | undefined;
  /** It stands for this many findings. */
  readonly partCount?: number | undefined;
  /** It follows from the loss of one of these nodes, if one is down, or from the failure of its drive. */
  readonly nodeIds?: readonly (string | undefined)[] | undefined;
  readonly evidence?: EvidenceQuery | undefined;
  /** Its subject comes from a Compose file. */
  readonly names?: ServiceNames | undefined;
  /** It was stored with the failure. */
  readonly storedEvidence?: ProblemEvidence | undefined;
}

/** A later search may find more, or less if a node was lost meanwhile. */
export function joinEvidence(later?: ProblemEvidence, earlier?: ProblemEvidence): ProblemEvidence | undefined {
  if (later === undefined || earlier === undefined) return later ?? earlier;
  return {
    ...later,
    failedRequest: later.failedRequest || earlier.failedRequest,
    logLine: later.logLine || earlier.logLine,
  };
}

/** Every finder gets this. Read the view before the next `await`. */
export interface Survey {
  readonly view: StoreView;
  readonly nowMs: number;
  readonly projects: readonly string[];
  /** The whole cluster has just come back. Its nodes and guests get time to follow. */
  readonly isRecovering: boolean;
  /** Finders use it to keep a problem open between two attempts of the cluster. */
  readonly isOpen: (problem: Identity) => boolean;
}

export const grace = {
  /** It has happened for certain. This time lets its cause be found, and the cluster begin its response. */
  certainMs: 3_000,
  /** Clients notice it. */
  outageMs: 10_000,
  usualMs: 30_000,
  /** The cluster is working on it, and usually succeeds. */
  inProgressMs: 5 * 60_000,
} as const;

export const THE_CLUSTER: Subject = { kind: "cluster", name: "" };

/** Messages and lists name this many subjects. */
export const NAMED = 3;

/** It is long enough that no project can choose a name that gives the ID of another project's problem. */
export const ID_LENGTH = 16;

export function problemIdOf({ kind, project, subject, attempt = 0 }: Identity): string {
  // What is down often turns out to be in a crash loop, and that is still the same problem.
  const topic = kind === "crash_loop" ? "down" : kind;
  const parts = [topic, project, subject.kind, subject.name, attempt];
  return hash("sha256", parts.join("/")).slice(0, ID_LENGTH);
}

/** Warnings with the same words have the same cause. */
export function sharedWarning(reason: string): SharedCause {
  return { key: reason, predicates: ["needs attention", "need attention"] };
}

export function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** A clause may also begin with a name, whose first letter must stay. */
const ORDINARY_START = /^(?=(?:an?|its?|no|the|there|this|group|job|run|service|version) )./;

/** Joins clauses and sentences, and leaves out the empty ones. */
export function sentences(...texts: readonly (string | false | undefined)[]): string {
  return texts
    .filter((text) => typeof text === "string")
    .filter((text) => text !== "")
    .map((text) => text.replace(ORDINARY_START, capitalized).replace(/(?<![.?!])$/, "."))
    .join(" ");
}
