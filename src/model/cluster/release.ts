/**
 * Decides which releases work together: each with the previous and the next one, so that a cluster can be upgraded node
 * by node. Lost nodes do not count. Pure.
 */
import { BlixardError } from "#base/errors.ts";
import { OLDEST_RELEASE } from "./rolling-upgrade.ts";

/** A node with its release. */
export interface ReleasedNode {
  readonly id: string;
  /** Semantic version of its package. */
  readonly version: string;
}

const VERSION = /^(\d+)\.(\d+)\./;

/** Patch releases are compatible. The first release of a major version follows the last one of the previous version. */
export function canWorkTogether(left: string, right: string): boolean {
  const [older, newer] = [parse(left), parse(right)].toSorted(
    (one, other) => one.major - other.major || one.minor - other.minor,
  );
  if (older === undefined || newer === undefined || Number.isNaN(older.major + newer.major)) return left === right;
  if (older.major === newer.major) return newer.minor - older.minor <= 1;
  return newer.major - older.major === 1 && newer.minor === 0;
}

/** Patch releases count as one release. A version that cannot be read is neither earlier nor later. */
export function isEarlierRelease(version: string, than: string): boolean {
  const [left, right] = [parse(version), parse(than)];
  return (left.major - right.major || left.minor - right.minor) < 0;
}

function parse(version: string): { readonly major: number; readonly minor: number } {
  const [, major, minor] = VERSION.exec(version) ?? [];
  return { major: Number(major), minor: Number(minor) };
}

/** @param others live nodes of the cluster. @throws BlixardError VERSION_UNSUPPORTED */
export function checkRelease(node: ReleasedNode, others: readonly ReleasedNode[]): void {
  // Between two releases, this program still has the version of the earlier one, whose neighbours are not its own.
  const outdated = [node, ...others.filter(({ id }) => id !== node.id)].find(({ version }) =>
    isEarlierRelease(version, OLDEST_RELEASE),
  );
  if (outdated !== undefined) {
    throw new BlixardError(
      "VERSION_UNSUPPORTED",
      `node ${outdated.id} has version ${outdated.version}, and this release works only with ${OLDEST_RELEASE} or later`,
      { hint: `Upgrade one release at a time: install ${OLDEST_RELEASE} on node ${outdated.id} first.` },
    );
  }
  const distant = others.find(({ id, version }) => id !== node.id && !canWorkTogether(version, node.version));
  if (distant === undefined) return;
  throw new BlixardError(
    "VERSION_UNSUPPORTED",
    `node ${node.id} has version ${node.version}, and node ${distant.id} has ${distant.version}: these do not work together`,
    { hint: "Upgrade one release at a time: each works with the release before it and the one after it." },
  );
}
