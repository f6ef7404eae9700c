/** Declares the types that the planners of an apply share. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import {
  type ApplyHeader,
  type Declaration,
  type PlannedChange,
  PlannedChangeSchema,
} from "#gen/api/blixard/v1/apply_pb.ts";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import type { EarlierRecord } from "#gen/store/blixard/store/v1/apply_pb.ts";
import type { Claim, Kind, ObjectName } from "#kinds/kind.ts";
import type { UsedObject } from "#kinds/links.ts";
import type { Principal } from "#model/access/principal.ts";
import type { ProjectObject } from "#model/project.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoredStack } from "#store/records/stack-record.ts";
import type { ImageRepository } from "#store/repositories/image-repository.ts";
import type { Vm, VmSpec } from "#model/vm/vm.ts";
import type { ObjectAdmission, ObjectRequest } from "../objects/object-admission.ts";
import type { Request } from "../request.ts";
import type { Recognition } from "../stacks/recognise-stack.ts";
import type { VmAdmission } from "../vm/vm-admission.ts";
import type { Pool, Pools } from "./pools.ts";

export interface DeclaredObject extends ObjectName {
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
  readonly images: Pick<ImageRepository, "chooseVersion" | "get">;
  deleteImage(image: ProjectObject, signal: AbortSignal): Promise<unknown>;
}

export type StepCall = (writers: Writers, request: Request, signal: AbortSignal) => Promise<unknown>;

/** Says how a step takes effect. */
export type Effect =
  /** Several of these can be stored in one transaction. */
  | { readonly kind: "object"; readonly request: ObjectRequest }
  | { readonly kind: "call"; readonly call: StepCall }
  /** The image stays for as long as an undo needs it, unless the step is a handover, which must free its room at once. */
  | { readonly kind: "prune-image" }
  /** Only the client can import an image or save a template. The objects in `needs` must exist for that. */
  | { readonly kind: "import"; readonly needs: readonly ObjectName[] };

/** Says when a step may be written. `plan-order.ts` decides that. */
export type Stage =
  /** It needs nothing that another step frees. */
  | { readonly kind: "independent" }
  | HandoverStage
  /** It comes when everything else works. */
  | { readonly kind: "prune" };

/** The step frees something for another step, or takes it. It must not begin before all earlier steps are written. */
export interface HandoverStage {
  readonly kind: "handover";
  /** It is stored in one transaction with the step before it. */
  readonly joinsPrevious: boolean;
  /** An early deletion has no use until the first of the objects with these paths may start. */
  readonly takers: readonly string[];
  /** It needs what the steps of the objects with these paths free. */
  readonly givers: readonly string[];
}

export interface Step {
  /** Users see this. */
  readonly change: PlannedChange;
  readonly effect: Effect;
  readonly stage: Stage;
  /** A node has to free something first, so only a later plan can write the step. */
  readonly isBlocked: boolean;
  /** New guests follow from it, so `after` applies. */
  readonly startsGuests: boolean;
}

/** Says how one object gets from its present state to the declared one, and what that takes from others or frees. */
export interface Transition extends ObjectName {
  /** Position of the declaration in the request. */
  readonly index?: number;
  /** It is undefined if the change is already stored, or if there is none. */
  readonly step: Step | undefined;
  readonly isDeleted?: boolean;
  /** It is a service that selects other VMs, and has no other change. */
  readonly changesOnlySelector?: boolean;
  /** It is a VM that no restart will give its pending settings. */
  readonly endsStopped?: boolean;
  /** A single VM has these in the end. */
  readonly settings?: VmSpec;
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
  giveWay(need: Need, isWritten: boolean): Preemption | undefined;
}

export type Need = Claim | Pool | { readonly description: string };

/** Says how a holder frees what another object needs. */
export interface Preemption {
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

export interface StackPlan extends Recognition {
  /** The request has declared these. */
  readonly services: readonly StackService[];
  /** Has the record that the stack will have in each project. */
  readonly records: ReadonlyMap<string, StoredStack>;
}

export interface Planning extends Caller {
  readonly view: StoreView;
  /** See `planned-view.ts`. */
  readonly planned: StoreView;
  readonly header: ApplyHeader;
  readonly pools: Pools;
  /** The keys are their paths. */
  readonly targets: ReadonlyMap<string, DeclaredObject>;
  readonly stack: StackPlan;
  /** It is the ID of the stack. */
  readonly appliedFrom: string;
  /** The apply prunes these VMs, or they are being deleted already. */
  readonly leavingVms: readonly Vm[];
  readonly timeMs: number;
  /** Records what a declared object needs, so that it is not pruned. */
  use(target: DeclaredObject, ...used: readonly UsedObject[]): void;
  /** Returns whether the object is declared or on its way out, so that it has a transition. */
  readonly isInApply: (object: ObjectName) => boolean;
  /** Returns whether another file could prune a declared object with this value of `appliedFrom`. */
  isOfOtherStack(appliedFrom: string | undefined): boolean;
  /** @throws BlixardError VM_STATE_CONFLICT unless the apply may restart VMs */
  requireRestart(reason: string): void;
}

type Action = "create" | "update" | "delete" | "stop" | "release" | "restart" | "restored" | "run";
type Subject = ObjectName & { readonly index?: number };
type Details = Pick<
  MessageInitShape<typeof PlannedChangeSchema>,
  "fields" | "before" | "after" | "lostDisks" | "warnings" | "notes" | "isImported"
>;

export function changeFor(action: Action, { kind, project, name, index }: Subject, details: Details): PlannedChange {
  const change = { action, kind, project, name, ...(index !== undefined && { declaration: index }), ...details };
  return create(PlannedChangeSchema, change as MessageInitShape<typeof PlannedChangeSchema>);
}

const UNORDERED = { stage: { kind: "independent" }, isBlocked: false, startsGuests: false } as const;

export function stepFor(
  action: Action,
  subject: Subject,
  write: ObjectRequest | StepCall,
  details: Details = {},
): Step {
  const effect: Effect =
    typeof write === "function" ? { kind: "call", call: write } : { kind: "object", request: write };
  return { ...UNORDERED, change: changeFor(action, subject, details), effect };
}

export function importStepFor(
  action: Action,
  subject: Subject,
  needs: readonly ObjectName[],
  details: Details = {},
): Step {
  return { ...UNORDERED, change: changeFor(action, subject, details), effect: { kind: "import", needs } };
}

export function pruneImageStepFor(subject: Subject): Step {
  return { ...UNORDERED, change: changeFor("delete", subject, {}), effect: { kind: "prune-image" } };
}

export function isImport({ effect }: Step): boolean {
  return effect.kind === "import";
}

/** The object leaves the stack of the file that has created it. */
export const LEAVES_STACK = { name: "appliedFrom", cost: "at-once" } as const;

export const NEW_ORDER = { name: "after", cost: "at-once" } as const;
/** A plan names this only if no setting changes. */
export const NEW_MARKS = { name: "credentialMarks", cost: "at-once" } as const;
