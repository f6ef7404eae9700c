/**
 * The registry of everything that exists only so that this release works beside the previous one. Pure.
 *
 * A node or a process announces one number, its feature level, and has every feature up to that level. The number only
 * grows, so the previous release still understands it after an entry has been deleted. A version would not do, because
 * the commits between two releases share theirs.
 *
 * To add an entry, raise `FEATURE_LEVEL` by one, and give the entry that level. Code that treats older peers differently
 * asks `hasFeature`. Code that serves them without asking is marked with `forOlderPeers`. Nodes announce their level in
 * their registration, and guardians in their `hello`. Any other peer needs a field `featureLevel` in one of its messages.
 *
 * To clean up after a release, raise `OLDEST_RELEASE`. A test then lists the entries to delete, and the compiler their code.
 * Migrations of stored data do not belong here, because they stay.
 */

/** Nodes and guardians of earlier releases are refused. */
export const OLDEST_RELEASE = "0.2.0";

/** This program announces it. A peer that announces none has level 0. */
export const FEATURE_LEVEL = 18;

interface UpgradeFeature {
  readonly level: number;
  /** The first release that has the feature. */
  readonly since: string;
  /** Says what a peer without the feature does, and what this release does about that. */
  readonly reason: string;
}

export const upgradeFeatures = {
  featureLevels: {
    level: 1,
    since: "0.3.0",
    reason:
      "Release 0.2.0 takes a node without three flags, or a guardian without `freezesGuests`, for one of 0.1.0. So both still send them.",
  },
  verdictsWithoutLease: {
    level: 2,
    since: "0.3.0",
    reason:
      "A server of 0.2.0 ignores the verdict about a node that holds a lease, unless the verdict names that lease. So verdicts still do.",
  },
  copyLimits: {
    level: 3,
    since: "0.3.0",
    reason:
      "A server of 0.2.0 passes a request for a snapshot on without recording it. So copies have no limits while there is one.",
  },
  signedLeases: {
    level: 4,
    since: "0.3.0",
    reason:
      "A guardian of 0.2.0 has no key, and a server of 0.2.0 passes none on. So the packets of such a guardian, or all packets beside such a server, are not signed. `signedWitnesses` and `isUnsigned` say which.",
  },
  requestAttempts: {
    level: 5,
    since: "0.3.0",
    reason:
      "A proxy of 0.2.0 keeps its connections after the upgrade, and its records lack the attempts of a request. So that field is optional.",
  },
  hiddenCredentials: {
    level: 6,
    since: "0.3.0",
    reason:
      "A guardian of 0.2.0 writes ordinary passwords to logs, and all credentials of the guests that it had before the upgrade. So a node also masks logs when it reads them. A server of 0.2.0 refuses marks of credentials in the spec of a group or a job, so a client sends them beside it.",
  },
  singleVolumeBackups: {
    level: 7,
    since: "0.3.0",
    reason:
      "A node of 0.2.0 reads a single volume only from the file of a detached one. So the backup of a job's volume waits there until the run has ended.",
  },
  stacks: {
    level: 8,
    since: "0.3.0",
    reason:
      "A server of 0.2.0 cannot list stacks, and as the leader it prunes all that an apply does not declare. So a client goes on without the stack, and a prune that spares services or data is refused while there is such a server.",
  },
  endingVerdicts: {
    level: 9,
    since: "0.3.0",
    reason:
      "A server of 0.2.0 makes a node register again only while it is dead, so any other verdict would stay for ever. While there is such a server, only a registration ends that verdict.",
  },
  recordedApplies: {
    level: 10,
    since: "0.3.0",
    reason:
      "A server of 0.2.0 knows no staged images, and does not record who has last written an object. Beside one, an import takes its name at once, and a rollback infers the writer. A client of 0.2.0 stages nothing, and withdraws its imports by itself.",
  },
  listenerStates: {
    level: 11,
    since: "0.3.0",
    reason: "A node of 0.2.0 cannot say whether it has opened a port. So an apply does not check the ports there.",
  },
  fillsWithoutWaiting: {
    level: 12,
    since: "0.3.0",
    reason:
      "A relay of 0.2.0 runs until its copy ends. It answers `begin_fill` with null, makes each write wait for a next copy, and does not count what it confirms. So the daemon sends no missed ranges for it, and judges a drive by its oldest write.",
  },
  firstStarts: {
    level: 13,
    since: "0.3.0",
    reason:
      "A server of 0.2.0 lets a guest start on a former copy without recording that. So a takeover beside such a server is final, even if the new node fails at once.",
  },
  nodeKernels: {
    level: 14,
    since: "0.3.0",
    reason:
      "A node of 0.2.0 boots only the kernel and the runtime in an image, and cannot serve a guest with a newer runtime. While there is such a node, a container image gets both from an image of 0.2.0, and a newer guest neither moves there nor becomes a template. Once the cluster has other images, it refuses such a node.",
  },
  attributeSearch: {
    level: 15,
    since: "0.3.0",
    reason:
      "A node of 0.2.0 ignores the attributes of a search for traces, and would list all. So it is not asked, and counts as silent.",
  },
  mountOptions: {
    level: 16,
    since: "0.3.0",
    reason:
      "A node of 0.2.0 would mount a read-only volume writable, and the whole volume in place of a subpath. So no VM gets such a mount while there is one.",
  },
  checkTimes: {
    level: 17,
    since: "0.3.0",
    reason:
      "A server of 0.2.0 refuses the times of a ready check in the spec of a group or a job. So a client leaves those of a Compose file out while there is such a server.",
  },
  programRestarts: {
    level: 18,
    since: "0.3.0",
    reason:
      "A node of 0.2.0 holds no requests, and takes the main program's image for that of the root disk. Its guardian cannot hide the values of new secrets. So every restart is a boot while there is such a node, or under such a guardian.",
  },
} as const satisfies Readonly<Record<string, UpgradeFeature>>;

export type FeatureName = keyof typeof upgradeFeatures;

/** A node, a process or a client that may be of another release. */
export interface UpgradePeer {
  readonly featureLevel?: number | undefined;
}

export function hasFeature({ featureLevel = 0 }: UpgradePeer, name: FeatureName): boolean {
  return featureLevel >= upgradeFeatures[name].level;
}

/** Agents do not count, because they never write to the store. */
export function allServersHave(
  nodes: readonly (UpgradePeer & { readonly server?: unknown; readonly removed?: boolean | undefined })[],
  name: FeatureName,
): boolean {
  return nodes.every((node) => !node.server || node.removed === true || hasFeature(node, name));
}

export function allNodesHave(
  nodes: readonly (UpgradePeer & { readonly removed?: boolean | undefined })[],
  name: FeatureName,
): boolean {
  return nodes.every((node) => node.removed === true || hasFeature(node, name));
}

/** Versions alone would call the commits between two releases the same. */
export function releaseKeyOf({ version, featureLevel = 0 }: UpgradePeer & { readonly version: string }): string {
  return `${version}+${featureLevel}`;
}

/** Returns `value`, which only peers without the feature need. */
export function forOlderPeers<const Value>(_name: FeatureName, value: Value): Value {
  return value;
}
