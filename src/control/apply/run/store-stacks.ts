/** Writes the records of an apply's stack. The leader reads them, so they are stored before the apply. */
import { equals } from "@bufbuild/protobuf";
import type { Change } from "#gen/api/blixard/v1/object_pb.ts";
import { StackRecordSchema } from "#gen/store/blixard/store/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { PROJECT_KIND } from "#kinds/kind.ts";
import { hasFeature } from "#model/cluster/rolling-upgrade.ts";
import { noUsage } from "#model/quota.ts";
import { type CachedStore, readBack } from "#store/cache/read-back.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { settle } from "#store/kv/compare-and-swap.ts";
import type { Transaction } from "#store/kv/key-value-store.ts";
import { stackKey } from "#store/kv/keys.ts";
import { stackCodec } from "#store/records/codecs.ts";
import { hashOfStackId, type StoredStack } from "#store/records/stack-record.ts";
import { type QuotaGate, withoutQuotas } from "#store/writes/quota-gate.ts";
import { deleteKey, putRecord, unchanged } from "#store/writes/transaction-parts.ts";
import { findStacks } from "../../stacks/read-stacks.ts";
import { planStacks, type StackInput } from "../plan-stacks.ts";
import type { Plan } from "../plan-apply.ts";

/** A transaction has a limited number of operations. */
const DELETIONS_PER_WRITE = 20;

/** @throws BlixardError STACK_CONFLICT if another application has taken the name meanwhile, QUOTA_EXCEEDED, STORE_* */
export async function storeStacks(
  { store, cache, clock, withinQuota }: CachedStore & { readonly withinQuota: QuotaGate },
  input: StackInput,
  { targets, stack, steps }: Pick<Plan, "targets" | "stack" | "steps">,
  updated: Change | undefined,
  signal: AbortSignal,
): Promise<void> {
  for (const [project, planned] of stack.records) {
    await settle("store the stack", async () => {
      const view = cache.snapshot();
      // Only a Compose project has a history that another request may have changed since the plan.
      const isPlannedAgain = planned.stack.services.length > 0 && !input.header.pruneAll;
      const next = isPlannedAgain ? planStacks(view, input, targets, new Set([project])).records.get(project) : planned;
      const write = next && planWrite(view, next, updated);
      if (write === undefined) return { value: undefined };
      // A project that is above its quota must still be able to delete something.
      const isFree = steps.some(({ change }) => change.action === "delete" || change.kind === PROJECT_KIND);
      const growth = { project, title: `stack ${planned.stack.name}`, usage: noUsage };
      const { succeeded, revision } = await (isFree ? withoutQuotas(store) : withinQuota)(growth, write, { signal });
      await readBack(cache, clock, revision, signal);
      return succeeded ? { value: undefined } : undefined;
    });
  }
}

/** Returns undefined if nothing changes. It also deletes the project's records that have no use any more. */
function planWrite(view: StoreView, next: StoredStack, updated: Change | undefined): Transaction | undefined {
  const { project, id } = next.stack;
  const own = hashOfStackId(id);
  const stored = view.stacks.get(project)?.get(own);
  const withChange = (change: Change | undefined): StoredStack => ({
    ...next,
    stack: { ...next.stack, updated: change },
  });
  if (stored !== undefined && equals(StackRecordSchema, stored.value, withChange(stored.value.stack.updated)))
    return undefined;
  // An undo can bring a stack back that has no objects now.
  const needed = new Set([
    ...findStacks(view, project).map(({ record }) => record.stack.id),
    ...view.applies
      .values()
      .flatMap(({ value }) => (value.apply.projects.includes(project) ? [value.appliedFrom] : [])),
  ]);
  const useless = [...(view.stacks.get(project) ?? [])]
    .filter(
      ([hash, { value }]) => hash !== own && (!needed.has(value.stack.id) || next.otherIds.includes(value.stack.id)),
    )
    .slice(0, DELETIONS_PER_WRITE);
  return {
    compare: [[own, stored] as const, ...useless].map(([hash, read]) => unchanged(stackKey(project, hash), read)),
    success: [
      putRecord(stackKey(project, own), stackCodec, withChange(updated)),
      ...useless.map(([hash]) => deleteKey(stackKey(project, hash))),
    ],
  };
}

/** A leader that does not know stacks would delete what the apply is meant to spare. @throws BlixardError VERSION_UNSUPPORTED */
export function requireStackFeature(view: StoreView, { header, services = [] }: StackInput): void {
  const spares =
    header.keepData ||
    header.stackId !== "" ||
    header.services.length > 0 ||
    services.some(({ isSkipped, kind }) => isSkipped && kind !== "");
  const old = view.nodes().find((node) => node.server && !node.removed && !hasFeature(node, "stacks"));
  if (!header.prune || !spares || old === undefined) return;
  throw new BlixardError(
    "VERSION_UNSUPPORTED",
    `server ${old.id} has an earlier release, which can only prune a whole file`,
    {
      hint: "Upgrade all servers first, or apply all services with their profiles.",
    },
  );
}
