/** Declares the types that the planners of an apply share. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { type Declaration, type PlannedChange, PlannedChangeSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import type { Kind, KindView, ObjectName } from "#kinds/kind.ts";
import type { Links, UsedObject } from "#kinds/links.ts";
import type { Principal } from "#model/access/principal.ts";
import type { ProjectObject } from "#model/project.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { Holder } from "#store/writes/link-writes.ts";
import type { ObjectAdmission } from "../objects/object-admission.ts";
import type { Request } from "../request.ts";
import type { VmAdmission } from "../vm/vm-admission.ts";

/** One declared object. A declaration with a count has several. */
export interface Target extends ObjectName {
  /** Position of the declaration in the request. */
  readonly index: number;
  readonly declaration: Declaration;
}

/** An apply writes like any other request, so the same rules hold, also if the cluster has changed since the plan. */
export interface Writers {
  readonly vms: VmAdmission;
  readonly objects: ObjectAdmission;
  deleteImage(image: ProjectObject, signal: AbortSignal): Promise<unknown>;
}

export interface Step {
  readonly change: PlannedChange;
  /** It is undefined if the caller has to provide the object. */
  readonly write: ((writers: Writers, request: Request, signal: AbortSignal) => Promise<unknown>) | undefined;
  /** These objects must exist before the caller can provide this one. */
  readonly needs?: readonly ObjectName[];
}

export interface Caller {
  readonly principal: Principal;
  /** The rules of the kind's own methods. @throws BlixardError PERMISSION_DENIED */
  authorize(kind: Kind, verb: "create" | "update" | "delete", project: string): void;
}

export interface Planning extends Caller {
  readonly view: StoreView;
  /** This view also has the objects that are planned so far. */
  readonly planned: KindView;
  /** The keys are their paths. */
  readonly targets: ReadonlyMap<string, Target>;
  readonly appliedFrom: string;
  readonly replaceRootDisk: boolean;
  readonly swapVolumes: boolean;
  readonly timeMs: number;
  /** Records what a declared object needs, so that it is not pruned. */
  use(target: Target, used: UsedObject): void;
  /** Changes what an object or a VM holds in `planned`. @throws BlixardError VALUE_TAKEN */
  claim(holder: Holder, before: Links, after: Links): void;
}

export function stepFor(
  action: "create" | "update" | "delete",
  { kind, project, name, index }: ObjectName & { readonly index?: number },
  write: Step["write"],
  details: Pick<MessageInitShape<typeof PlannedChangeSchema>, "fields" | "before" | "after" | "lostDisks"> = {},
): Step {
  const change = { action, kind, project, name, ...(index !== undefined && { declaration: index }), ...details };
  return { change: create(PlannedChangeSchema, change as MessageInitShape<typeof PlannedChangeSchema>), write };
}
