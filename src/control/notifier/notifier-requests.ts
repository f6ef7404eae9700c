/** What a server does at once for a user: it checks the address of a notifier, or sends a test message. */
import { isMessage } from "@bufbuild/protobuf";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { createTokenBucket, type TokenBucket } from "#base/token-bucket.ts";
import { NotifierSpecSchema } from "#gen/api/blixard/v1/notifier_pb.ts";
import { clusterAddressesIn } from "#kinds/declared/network/network-members.ts";
import { notifierKind } from "#kinds/declared/notifier.ts";
import { findObject, type ObjectTarget } from "#kinds/plan-object.ts";
import type { Messenger } from "#notifier/messenger.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ObjectCheck } from "../objects/object-admission.ts";
import type { Courier } from "./courier.ts";

/** @throws BlixardError OBJECT_NOT_FOUND, RECEIVER_*, TOO_MANY_REQUESTS */
export type TestNotifier = (target: ObjectTarget, signal: AbortSignal) => Promise<void>;

interface NotifierRequestOptions {
  readonly messenger: Messenger;
  readonly courier: Courier;
  readonly view: () => StoreView;
  readonly clock: Clock;
  readonly newId: () => string;
}

/** Services block the address of a client that floods them, and all projects share the addresses of the servers. */
const TESTS_OF_PROJECT = { burst: 20, perSecond: 1 / 5 };

export function createNotifierRequests({ messenger, courier, view, clock, newId }: NotifierRequestOptions) {
  const budgets = new Map<string, TokenBucket>();
  const newBudget = () =>
    createTokenBucket(TESTS_OF_PROJECT.burst, TESTS_OF_PROJECT.perSecond, () => clock.monotonicMs());

  const test: TestNotifier = async (target, signal) => {
    const notifier = findObject(view(), notifierKind, target);
    for (const project of budgets.keys())
      if (view().objects(notifierKind, { project }).next().done) budgets.delete(project);
    if (!budgets.getOrInsertComputed(notifier.metadata.project, newBudget).take()) {
      const hint = `Wait ${1 / TESTS_OF_PROJECT.perSecond} s, and try again.`;
      throw new BlixardError("TOO_MANY_REQUESTS", "the project has sent too many test messages", { hint });
    }
    const { error } = await courier.send(notifier, { id: newId(), notices: [] }, signal);
    if (error !== undefined) throw error;
  };

  const check: ObjectCheck = async (spec) => {
    if (isMessage(spec, NotifierSpecSchema)) await messenger.checkReach({ spec, cluster: clusterAddressesIn(view()) });
  };

  return { test, check };
}
