/** The table of kinds. `kind.ts` says what follows from it. */
import { backupPolicyKind } from "./declared/backup/backup-policy.ts";
import { backupTargetKind } from "./declared/backup/backup-target.ts";
import { certificateKind } from "./declared/certificate/certificate.ts";
import { groupKind } from "./declared/group/group.ts";
import { jobKind } from "./declared/job/job.ts";
import type { DerivedKind, Kind } from "./kind.ts";
import { networkKind } from "./declared/network/network.ts";
import { memberKind, nodeAddressesKind, peerKind } from "./declared/network/network-members.ts";
import { notifierKind } from "./declared/notifier.ts";
import { exportingProjectKind, projectKind, unreadProjectKind } from "./declared/project.ts";
import { routeKind } from "./declared/network/route.ts";
import { publicationKind } from "./declared/network/publication.ts";
import { ruleKind } from "./declared/network/rule.ts";
import { secretKind } from "./declared/secret/secret.ts";
import { serviceKind } from "./declared/network/service.ts";
import { volumeKind } from "./declared/volume.ts";

/** Each kind comes after those that it uses. */
export const allKinds: readonly Kind[] = [
  projectKind,
  secretKind,
  notifierKind,
  networkKind,
  ruleKind,
  serviceKind,
  certificateKind,
  routeKind,
  volumeKind,
  backupTargetKind,
  backupPolicyKind,
  jobKind,
  groupKind,
];

export const derivedKinds: readonly DerivedKind[] = [
  memberKind,
  publicationKind,
  peerKind,
  nodeAddressesKind,
  exportingProjectKind,
  unreadProjectKind,
];

export function kindNamed(name: string): Kind | undefined {
  return allKinds.find((kind) => kind.name === name);
}
