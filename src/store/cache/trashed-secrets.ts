/** Lists the deleted secrets, each with the data that it may open. Pure. */
import { create } from "@bufbuild/protobuf";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { type TrashItem, TrashItemSchema } from "#gen/api/blixard/v1/trash_pb.ts";
import { TRASH } from "#kinds/kind.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { secretKind, type StoredSecret } from "#kinds/declared/secret/secret.ts";
import { hasValue } from "#model/secret/secret-value.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { TRASH_MS } from "#disks/rules/disk-set.ts";
import type { Period } from "#model/measured-time.ts";
import { listFirst } from "#model/names.ts";
import { secretNamesOf } from "#model/secret/vm-secrets.ts";
import type { VmIntent } from "#model/vm/vm.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { endOfPeriod } from "./measured-periods.ts";
import type { StoreView } from "./store-view.ts";

export interface SecretEntry {
  readonly kind: "secret";
  readonly item: TrashItem;
  readonly secret: StoredSecret;
  readonly holders: readonly SecretHolder[];
}

/** The secret stays for as long as this data does. */
export interface SecretHolder {
  /** `VM db` */
  readonly title: string;
  readonly secretIds: readonly string[];
  /** It is undefined for a volume that exists. */
  readonly item?: TrashItem | undefined;
}

export type VmWithSecrets = Pick<VmIntent, "project" | "spec" | "trashSecretIds">;

const HOLDERS_NAMED = 3;

/** Finds the secret that a deleted or orphaned VM had under this name. It may be in the trash, or have another name. */
export function formerSecretOf(view: StoreView, vm: VmWithSecrets, name: string): StoredSecret | undefined {
  const id = new Map(Object.entries(vm.trashSecretIds ?? {})).get(name);
  if (id !== undefined) return view.objectById(secretKind, id);
  const hadName = ({ assigned }: StoredSecret): boolean =>
    assigned?.deletion?.project === vm.project && assigned.deletion.name === name;
  const newest = (): StoredSecret | undefined =>
    [...view.objects(secretKind, { project: TRASH }).filter(hadName)]
      .toSorted((left, right) => deletionTimeMs(left) - deletionTimeMs(right))
      .at(-1);
  return view.object(secretKind, vm.project, name) ?? newest();
}

export function holderOfVm(view: StoreView, vm: VmWithSecrets, item: TrashItem): SecretHolder {
  const secretIds = secretNamesOf(vm.spec).flatMap((name) => formerSecretOf(view, vm, name)?.metadata.id ?? []);
  return { title: `VM ${item.name}`, secretIds, item };
}

/** @param inTrash returns the VMs and volumes in the trash */
export function listSecrets(view: StoreView, inTrash: () => readonly SecretHolder[]): readonly SecretEntry[] {
  // A recovery without the cluster's key leaves nothing to restore.
  const secrets = [...view.objects(secretKind, { project: TRASH }).filter(({ spec }) => hasValue(spec))];
  if (secrets.length === 0) return [];
  const detached = view
    .objects(volumeKind)
    .filter(({ metadata, assigned }) => metadata.project !== TRASH && assigned?.vmId === "")
    .map(({ metadata, assigned }) => ({ title: `volume ${metadata.name}`, secretIds: assigned?.secretIds ?? [] }));
  const holds = [...inTrash(), ...detached].flatMap((holder) => holder.secretIds.map((id) => ({ id, holder })));
  const holdsOf = Map.groupBy(holds, ({ id }) => id);
  return secrets.map((secret) => {
    const holders = holdsOf.get(secret.metadata.id)?.map(({ holder }) => holder) ?? [];
    return { kind: "secret", item: toItem(view, secret, holders), secret, holders };
  });
}

/** It has no size, because viewers must not learn the length of a value. */
function toItem(view: StoreView, secret: StoredSecret, holders: readonly SecretHolder[]): TrashItem {
  const { id } = secret.metadata;
  const { name = "", project = "", projectId, time } = secret.assigned?.deletion ?? {};
  const titles = [...new Set(holders.map(({ title }) => title))];
  const endsMs = holders.map(({ item }) => (item?.purgeTime ? timestampMs(item.purgeTime) : Infinity));
  const purgeTimeMs = endsMs.reduce((left, right) => Math.max(left, right), endOfPeriod(view, periodOfSecret(secret)));
  return create(TrashItemSchema, {
    kind: secretKind.name,
    id,
    ownerId: id,
    name,
    project: isSameProject(view, project, projectId) ? project : "",
    state: "deleted",
    reason: titles.length === 0 ? "" : `the data of ${listFirst(titles, HOLDERS_NAMED)} may need it`,
    time,
    purgeTime: purgeTimeMs === Infinity ? undefined : timeToMessage(purgeTimeMs),
  });
}

export function periodOfSecret(secret: StoredSecret): Period {
  const subject = `the time of secret ${secret.metadata.id} in the trash`;
  return { subject, startTimeMs: deletionTimeMs(secret), durationMs: TRASH_MS };
}

function deletionTimeMs({ assigned }: StoredSecret): number {
  return assigned?.deletion?.time ? timestampMs(assigned.deletion.time) : 0;
}

/** An earlier project with the same name had other users. */
export function isSameProject(view: StoreView, project: string, projectId: string | undefined): boolean {
  const present = view.object(projectKind, project, project);
  return present === undefined || present.metadata.id === projectId;
}
