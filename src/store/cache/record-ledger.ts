/** Counts the records that the users of each project can add to the store, and their bytes. */
import { kindNamed } from "#kinds/all-kinds.ts";
import { PROJECT_KIND, TRASH } from "#kinds/kind.ts";
import { secretKind } from "#kinds/declared/secret/secret.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { versionKey } from "#model/image/image.ts";
import type { Holdings } from "#model/quota.ts";
import { type ParsedKey, parseKey, type RecordKind } from "../kv/keys.ts";
import type { StoreView } from "./store-view.ts";

type Totals = Pick<Holdings, "objectCount" | "recordBytes">;

/** A record as the cache has it. */
interface Found {
  readonly record: object | undefined;
  readonly project: string | undefined;
}

const none: Totals = { objectCount: 0, recordBytes: 0 };

/** Other records of a VM are small, and there are as many of them as there are VMs. */
const finders: Partial<Record<RecordKind, (view: StoreView, ...parts: readonly string[]) => Found>> = {
  vms: (view, vmId = "") => ownedBy((view.intents.get(vmId) ?? view.trashedVms.get(vmId))?.value),
  assign: (view, nodeId = "", vmId = "") => ownedBy(view.assignment(nodeId, vmId)?.value),
  images: (view, name = "") => ownedBy(view.images.get(name)?.value),
  "image-versions": (view, name = "", digest = "") => ownedBy(view.earlierImages.get(versionKey(name, digest))?.value),
  backups: (view, targetId = "", backupId = "") => ownedBy(view.backups.inTargets.get(targetId)?.get(backupId)),
  "backup-jobs": (view, jobId = "") => ownedBy(view.backups.jobs.get(jobId)),
  stacks: (view, project = "", hash = "") => ({ record: view.stacks.get(project)?.get(hash), project }),
  objects(view, kindName = "", project = "", name = "") {
    const kind = kindNamed(kindName);
    if (project !== TRASH) return { record: kind && view.object(kind, project, name), project };
    const record =
      kindName === secretKind.name ? view.object(secretKind, project, name) : view.object(volumeKind, project, name);
    return { record, project: record?.assigned?.deletion?.project };
  },
};

function ownedBy(record: { readonly project: string } | undefined): Found {
  return { record, project: record?.project };
}

/** The record of a project does not count, so an administrator can always raise its quotas. */
function isCounted({ kind, parts: [kindName = ""] }: ParsedKey): boolean {
  return kind === "objects" ? kindName !== PROJECT_KIND : kind in finders;
}

function isObject({ kind, parts: [, project] }: ParsedKey): boolean {
  return kind === "images" || (kind === "objects" && project !== TRASH);
}

export function createRecordLedger(view: () => StoreView) {
  const totals = new Map<string, Totals>();
  /** The record itself is the key, because a copy of every key would take more memory. */
  const sizes = new WeakMap<object, number>();
  const find = ({ kind, parts }: ParsedKey): Found => finders[kind]?.(view(), ...parts) ?? ownedBy(undefined);

  function add(key: ParsedKey, { record, project = "" }: Found, sign: 1 | -1): void {
    if (record === undefined) return;
    const before = totals.get(project) ?? none;
    const recordBytes = before.recordBytes + sign * (sizes.get(record) ?? 0);
    if (recordBytes === 0) totals.delete(project);
    else totals.set(project, { recordBytes, objectCount: before.objectCount + (isObject(key) ? sign : 0) });
  }

  return {
    totalsOf: (project: string): Totals => totals.get(project) ?? none,
    growthOfRecord(text: string, value: Uint8Array): Totals {
      const key = parseKey(text);
      if (key === undefined || !isCounted(key)) return none;
      const { record } = find(key);
      const recordBytes = text.length + value.length - ((record && sizes.get(record)) ?? 0);
      return { recordBytes, objectCount: record === undefined && isObject(key) ? 1 : 0 };
    },
    /**
     * Call it around every change of a record. If `change` throws, nothing is counted.
     * @param bytes of its key and its new value. 0: it is deleted
     */
    count<T>(key: ParsedKey, bytes: number, change: () => T): T {
      if (!isCounted(key)) return change();
      const before = find(key);
      const result = change();
      add(key, before, -1);
      const after = find(key);
      if (after.record !== undefined) sizes.set(after.record, bytes);
      add(key, after, 1);
      return result;
    },
  };
}
