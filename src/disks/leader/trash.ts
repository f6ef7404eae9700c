/**
 * The trash is the one list of what can be restored: deleted VMs, volumes and secrets, older disk sets, and what nodes have without
 * a record. A restore or a purge only changes records. Nothing is copied or moved for it.
 *
 * A person who misses data should not need to know what has set it aside. The API takes an older set only by its ID,
 * because its owner's name may mean another set by the time that the user has confirmed the loss.
 */
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { objectAdmit } from "#gen/telemetry/spans.ts";
import { BlixardError } from "#base/errors.ts";
import { hasRole, type Principal, type ProjectSelection, selectProjects } from "#model/access/principal.ts";
import { isDiskSetId } from "../rules/disk-set.ts";
import { parseVmReference } from "#model/names.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { isOnlyReported, listOrphans, listTrash, type TrashEntry } from "#store/cache/trash-content.ts";
import type { TrashRepository, TrashWrite } from "#store/repositories/trash-repository.ts";
import { type AdmissionOptions, admit, type AdmittedOperation } from "#control/admission.ts";
import type { Request } from "#control/request.ts";
import { planPurge } from "./plan-purge.ts";
import { planVolumesOfVm } from "./plan-restored-objects.ts";
import { planTrashRestore } from "./plan-trash-restore.ts";
import { expiryCodec } from "#wire/disk-set-codec.ts";

export interface TrashRequest extends Request {
  /** This is the ID of an item, or the name of a deleted or orphaned one. */
  readonly item: string;
  /** A restored VM or volume gets this name. Default: the one that it had. */
  readonly newName?: string | undefined;
  /** A VM may come back without some of its volumes. Default: false. */
  readonly acceptMissingVolumes?: boolean | undefined;
}

export interface Trash {
  list(principal: Principal | undefined, selection: ProjectSelection): readonly TrashItem[];
  countOrphans(principal: Principal | undefined): number;
  /** @throws BlixardError OBJECT_NOT_FOUND, OBJECT_NAME_TAKEN, VM_NAME_TAKEN, IMAGE_NOT_FOUND, VM_STATE_CONFLICT, QUOTA_EXCEEDED, STORE_* */
  restore(request: TrashRequest, signal?: AbortSignal): Promise<TrashItem>;
  /** @throws BlixardError OBJECT_NOT_FOUND, VM_STATE_CONFLICT, STORE_* */
  purge(request: TrashRequest, signal?: AbortSignal): Promise<TrashItem>;
}

const ALL_PROJECTS: ProjectSelection = { project: DEFAULT_PROJECT, allProjects: true };

export function createTrash(options: AdmissionOptions & { readonly repository: TrashRepository }): Trash {
  const { cache, clock, repository } = options;

  function select(
    entries: Iterable<TrashEntry>,
    principal: Principal = { kind: "owner" },
    selection: ProjectSelection,
  ) {
    const isSelected = selectProjects(principal, selection);
    // An item without a project may be anybody's. So the role must come from the whole cluster.
    const isShown = (project: string): boolean =>
      project === "" ? hasRole(principal, "viewer") && isSelected(DEFAULT_PROJECT) : isSelected(project);
    // Only the leader decides that an item has expired, because the clock may be ahead.
    return [...entries].filter(
      ({ item }) =>
        isShown(item.project) &&
        (item.purgeTime === undefined || expiryCodec.fromWire(item.purgeTime).state === "kept"),
    );
  }

  async function accept(verb: "restore" | "purge", request: TrashRequest, signal?: AbortSignal): Promise<TrashItem> {
    const { principal } = request;
    const reference = isDiskSetId(request.item) ? request.item : parseVmReference(request.item, "item");
    function plan(view: StoreView, operation: AdmittedOperation): TrashWrite {
      const mayChange = ({ item }: TrashEntry): boolean =>
        item.project !== "" || !principal || hasRole(principal, "operator");
      const selection = { project: operation.project, allProjects: false };
      const entries = select(listTrash(view), principal, selection).filter(mayChange);
      // Nobody knows the project of such an item, so it may go into any.
      const isMeant = ({ item }: TrashEntry): boolean => item.project === "" && item.id === reference;
      const mayAdopt = verb === "restore" && operation.project !== DEFAULT_PROJECT;
      const unowned = mayAdopt
        ? select(listTrash(view).filter(isMeant), principal, ALL_PROJECTS).filter(mayChange)
        : [];
      const entry = findEntry([...entries, ...unowned], reference);
      if (verb === "purge") return planPurge(view, entry, operation);
      return planTrashRestore(view, entry, {
        ...operation,
        principal,
        newName: request.newName || undefined,
        acceptsMissingVolumes: request.acceptMissingVolumes === true,
        entries,
      });
    }
    return admit(options, request, signal, {
      action: `${verb} from the trash`,
      content: { reference, newName: request.newName },
      span: objectAdmit,
      attributes: () => ({
        "blixard.object.kind": "trash",
        "blixard.object.name": reference,
        "blixard.object.verb": verb === "restore" ? ("create" as const) : ("delete" as const),
      }),
      write: (operation) => repository(`${verb} ${reference}`, operation, (view) => plan(view, operation), signal),
    });
  }

  return {
    list(principal, selection) {
      const view = cache.snapshot();
      const entries = select(listTrash(view), principal, selection);
      return entries.map((entry) => {
        const { item } = entry;
        if (entry.kind !== "vm" || item.state !== "deleted") return item;
        const destination = { project: item.project || DEFAULT_PROJECT, timeMs: clock.now(), entries };
        return { ...item, missingVolumes: planVolumesOfVm(view, entry.intent, destination).missing };
      });
    },
    countOrphans: (principal) => select(listOrphans(cache.snapshot()), principal, ALL_PROJECTS).length,
    restore: (request, signal) => accept("restore", request, signal),
    purge: (request, signal) => accept("purge", request, signal),
  };
}

/** A single set needs its ID, because the owner's name may mean another set than the one that the user has confirmed. */
function findEntry(entries: readonly TrashEntry[], reference: string): TrashEntry {
  const matching = entries.filter(
    ({ item }) => item.id === reference || (item.name === reference && item.id === item.ownerId),
  );
  // A node can report any ID. That must not block an item until it expires.
  const recorded = matching.filter(({ item }) => item.id === reference && !isOnlyReported(item));
  // A VM often has the name of its secret, and brings that back.
  const disks = matching.filter(({ kind }) => kind !== "secret");
  const [found, ...others] = [recorded, disks].find(({ length }) => length > 0) ?? matching;
  if (found !== undefined && others.length === 0) return found;
  const options = { field: "item", hint: "`blixard trash list` shows what can be restored, with the IDs." };
  throw found === undefined
    ? new BlixardError("OBJECT_NOT_FOUND", `the trash has no item ${reference}`, options)
    : new BlixardError("INVALID_ARGUMENT", `${others.length + 1} items in the trash are named ${reference}`, options);
}
