/** What all operations of the workload share. */
import type { DescMethod } from "@bufbuild/protobuf";
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import type { Kind, KindMessage, ObjectOf } from "#kinds/kind.ts";
import { volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import type { Vm } from "#model/vm/vm.ts";
import { listTrash as listEntries } from "#store/cache/trash-content.ts";
import type { SeededRandom } from "#test/support/seeded-random.ts";
import type { DataChecker } from "../checker/data-checker.ts";
import type { Ledger } from "../checker/ledger.ts";
import type { MomentChecker } from "../checker/moment-checker.ts";
import type { RecordChecker } from "../checker/record-checker.ts";
import type { SimulatedCluster } from "../world/cluster.ts";
import type { CallOptions, Caller, Outcome, Request } from "./calls.ts";

export interface Scene {
  readonly cluster: SimulatedCluster;
  /** Each request and each fault gets a new one. */
  random: SeededRandom;
  readonly caller: Caller;
  readonly ledger: Ledger;
  readonly data: DataChecker;
  readonly moments: MomentChecker;
  readonly records: RecordChecker;
  /** The last snapshot of the store that a user has saved. */
  storeSnapshot: readonly Uint8Array[] | undefined;
}

/** One request that makes sense now. */
export interface Plan<M extends DescMethod = DescMethod> extends CallOptions {
  readonly request: Request<M> | Request<M>[];
  /** Users send one request at a time for each of these VMs or objects. Its effects can still overlap with the next. */
  readonly locks?: readonly string[];
  /** Tells the checkers what the request allows, before it is sent. The result gets its outcome. */
  readonly announce?: () => ((outcome: Outcome<M>) => void) | undefined;
}

export interface Operation {
  readonly method: DescMethod;
  /** How often it is chosen, compared with the others. */
  readonly weight: number;
  /** Undefined: there is nothing to do it with. */
  readonly plan: (scene: Scene) => Plan | undefined;
}

export function operation<M extends DescMethod>(
  method: M,
  weight: number,
  plan: (scene: Scene) => Plan<M> | undefined,
): Operation {
  return { method, weight, plan: plan as Operation["plan"] };
}

export async function carryOut<M extends DescMethod>({ caller }: Scene, method: M, plan: Plan<M>): Promise<void> {
  const onOutcome = plan.announce?.();
  const outcome = await caller.call(method, plan.request, plan);
  onOutcome?.(outcome);
}

/** Resolves with whether it has succeeded. */
export async function ask<M extends DescMethod>(
  { caller }: Scene,
  method: M,
  request: Plan<M>["request"],
): Promise<boolean> {
  return (await caller.call(method, request)).kind === "done";
}

export const PROJECTS = ["default", "team"] as const;
/** `small` has no disk. `silent` has no agent, so its guests need not report. */
export const IMAGES = ["small", "disk", "silent"] as const;
export const VM_NAMES = ["ada", "bob", "cyd", "dee"] as const;
export const VOLUME_NAMES = ["one", "two", "three"] as const;
export const MEBIBYTE = 2n ** 20n;

export function pickProject({ random }: Scene): string {
  return random.chance(0.85) ? "default" : "team";
}

export function pickAny<T>(random: SeededRandom, items: Iterable<T>): T | undefined {
  const all = [...items];
  return all.length === 0 ? undefined : random.pick(all);
}

/** Mostly it picks one for which the request can succeed. Refusals are part of the workload, too. */
export function pickVm({ cluster, random }: Scene, suits: (vm: Vm) => boolean = () => true): Vm | undefined {
  const isCareless = random.chance(0.1);
  return pickAny(
    random,
    cluster
      .view()
      .vms()
      .filter((vm) => isCareless || suits(vm)),
  );
}

export function pickObject<T extends KindMessage>({ cluster, random }: Scene, kind: Kind<T>): ObjectOf<T> | undefined {
  return pickAny(
    random,
    PROJECTS.flatMap((project) => [...cluster.view().objects(kind, { project })]),
  );
}

/** Those in the trash are not among them. */
export function listVolumes({ cluster }: Scene): readonly VolumeObject[] {
  return PROJECTS.flatMap((project) => cluster.view().objects(volumeKind, { project }).toArray());
}

export function listTrash({ cluster }: Scene): readonly TrashItem[] {
  const items = [...listEntries(cluster.view()).map(({ item }) => item)];
  return [...PROJECTS, ""].flatMap((project) => items.filter((item) => item.project === project));
}

export function pickNode({ cluster, random }: Scene): string {
  return random.pick(cluster.machines).id;
}

/** A plan for this VM, which names it by its ID. */
export function aboutVm<T extends object>({ intent }: Vm, fields: T) {
  return { request: { vm: intent.id, project: intent.project, ...fields }, locks: [intent.id] };
}
