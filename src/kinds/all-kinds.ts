/** The table of kinds. `kind.ts` says what follows from it. */
import { backupPolicyKind } from "./backup-policy.ts";
import { backupTargetKind } from "./backup-target.ts";
import { certificateKind } from "./certificate.ts";
import { groupKind } from "./group/group.ts";
import { jobKind } from "./job/job.ts";
import type { DerivedKind, Kind } from "./kind.ts";
import { networkKind } from "./network.ts";
import { memberKind, nodeAddressesKind, peerKind } from "./network-members.ts";
import { exportingProjectKind, projectKind } from "./project.ts";
import { routeKind } from "./route.ts";
import { publicationKind } from "./publication.ts";
import { ruleKind } from "./rule.ts";
import { secretKind } from "./secret/secret.ts";
import { serviceKind } from "./service.ts";
import { volumeKind } from "./volume.ts";

/** Each kind comes after those that it uses. */
export const allKinds: readonly Kind[] = [
  projectKind,
  secretKind,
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
];

export function kindNamed(name: string): Kind | undefined {
  return allKinds.find((kind) => kind.name === name);
}
