/** Declares the types that the planners of an apply share. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  type ApplyHeader,
  type Declaration,
  type PlannedChange,
  PlannedChangeSchema,
} from "#gen/api/blixard/v1/apply_pb.ts";
import type { EarlierRecord } from "#gen/store/blixard/store/v1/apply_pb.ts";
import type { Claim, Kind, ObjectName } from "#kinds/kind.ts";
import type { UsedObject } from "#kinds/links.ts";
import type { Principal } from "#model/access/principal.ts";
import type { ProjectObject } from "#model/project.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ImageRepository } from "#store/repositories/image-repository.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { ObjectAdmission, ObjectRequest } from "../objects/object-admission.ts";
import type { Request } from "../request.ts";
import type { VmAdmission } from "../vm/vm-admission.ts";
import type { Pool, Pools } from "./pools.ts";

/** One declared object. */
export interface Target extends ObjectName {
  /** Position of the declaration in the request. */
  readonly index: number;
  readonly declaration: Declaration;
  /** It is present if the object returns to what it was before an apply. */
  readonly earlier?: EarlierRecord | undefined;
}

/** An apply writes like any other request, so the same rules hold, also if the cluster has changed since the plan. */
export interface Writers {
  readonly vms: VmAdmission;
  readonly objects: ObjectAdmission;
  readonly images: Pick<ImageRepository, "chooseVersion">;
  deleteImage(image: ProjectObject, signal: AbortSignal): Promise<unknown>;
}

export interface Step {
  readonly change: PlannedChange;
  /** It is undefined if the caller has to provide the object. */
  readonly write:
    | ObjectRequest
    | ((writers: Writers, request: Request, signal: AbortSignal) => Promise<unknown>)
    | undefined;
  /** These objects must exist before the caller can provide this one. */
  readonly needs?: readonly ObjectName[];
  /** It must not begin before all earlier steps are written. */
  readonly isHandover?: boolean;
  /** It is stored in one transaction with the step before it. */
  readonly joinsPrevious?: boolean;
  /** It is left to a plan without `deferPruning`. */
  readonly isDeferred?: boolean;
  /** New guests follow from it, so `after` applies. */
  readonly startsGuests?: boolean;
  /** It is an early deletion, which has no use until the first of the objects with these paths may start. */
  readonly takers?: readonly string[] | undefined;
  /** It needs what the steps of the objects with these paths free. */
  readonly givers?: readonly string[] | undefined;
}

/** Says how one object gets from its present state to the declared one, and what that takes from others or frees. */
export interface Transition extends ObjectName {
  /** Position of the declaration in the request. */
  readonly index?: number;
  /** It is undefined if the change is already stored, or if there is none. */
  readonly step: Step | undefined;
  readonly isDeleted?: boolean;
  /** It is a VM that no restart will give its pending settings. */
  readonly endsStopped?: boolean;
  readonly held: readonly Claim[];
  readonly wanted: readonly Claim[];
  /** Nobody may hold these during the step. */
  readonly borrowed?: readonly Claim[];
  /** Nobody may hold these from the step on. */
  readonly withdrawn?: readonly Claim[] | undefined;
  /** For these, the object itself has to give way before its step. */
  readonly ownNeeds?: readonly Need[];
  /** An amount is negative if the object frees it. */
  readonly growth: ReadonlyMap<Pool, number>;
  readonly uses?: readonly ObjectName[];
  /** These objects must be gone before the step, or must no longer use this one. */
  readonly displaced?: readonly ObjectName[];
  /** If present, the object can do without its new claims while pruning is deferred. This step then replaces its own. */
  readonly untilPruning?: { readonly step: Step | undefined } | undefined;
  /**
   * Returns undefined if the object cannot free its part of a pool early.
   * @param isWritten its own step comes before that of the taker
   */
  giveWay(need: Need, isWritten: boolean): Way | undefined;
}

export type Need = Claim | Pool | { readonly description: string };

export interface Way {
  /** Each call of `giveWay` returns the same object for the same step. */
  readonly step?: Step | undefined;
  /** After the step, a node still has to do this. */
  readonly wait?: string;
  /** The VM's own step waits, too. */
  readonly stopsGuest?: boolean;
  /** @param reason such as "VM b needs volume data" @throws BlixardError to refuse the apply */
  check?(reason: string): void;
}

/** Turns a refusal into a problem of the declaration with this index, and then returns nothing. */
export type Attempt = <T>(index: number | undefined, work: () => readonly T[]) => readonly T[];

export interface Caller {
  readonly principal: Principal;
  /** The rules of the kind's own methods. @throws BlixardError PERMISSION_DENIED */
  authorize(kind: Kind, verb: "create" | "update" | "delete", project: string): void;
}

export interface Planning extends Caller {
  readonly view: StoreView;
  /** See `planned-view.ts`. */
  readonly planned: StoreView;
  readonly header: ApplyHeader;
  readonly pools: Pools;
  /** The keys are their paths. */
  readonly targets: ReadonlyMap<string, Target>;
  readonly appliedFrom: string;
  /** The apply prunes these VMs, or they are being deleted already. */
  readonly leavingVms: readonly Vm[];
  readonly timeMs: number;
  /** Records what a declared object needs, so that it is not pruned. */
  use(target: Target, ...used: readonly UsedObject[]): void;
  /** Returns whether the object is declared or on its way out, so that it has a transition. */
  readonly isInApply: (object: ObjectName) => boolean;
  /** Returns whether another file could prune a declared object with this value of `appliedFrom`. */
  isOfOtherSet(appliedFrom: string | undefined): boolean;
  /** @throws BlixardError VM_STATE_CONFLICT unless the apply may restart VMs */
  requireRestart(reason: string): void;
}

export function stepFor(
  action: "create" | "update" | "delete" | "stop" | "release" | "restart" | "restored" | "run",
  { kind, project, name, index }: ObjectName & { readonly index?: number },
  write: Step["write"],
  details: Pick<
    MessageInitShape<typeof PlannedChangeSchema>,
    "fields" | "before" | "after" | "lostDisks" | "swapsVolume" | "warnings" | "notes"
  > = {},
): Step {
  const change = { action, kind, project, name, ...(index !== undefined && { declaration: index }), ...details };
  return { change: create(PlannedChangeSchema, change as MessageInitShape<typeof PlannedChangeSchema>), write };
}

/** The object leaves the set of the file that has created it. */
export const LEAVES_SET = { name: "appliedFrom", cost: "at-once" } as const;

export const NEW_ORDER = { name: "after", cost: "at-once" } as const;
/** A plan names this only if no setting changes. */
export const NEW_MARKS = { name: "credentialMarks", cost: "at-once" } as const;
