/** The methods that only groups have. `object-handler.ts` has the others. */
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import type { Group, GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import type { Change } from "#gen/api/blixard/v1/object_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { planPromote, planRestart, planScale, planUndo } from "#control/group/group-actions.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import { type ObjectTarget, withStatus } from "#kinds/plan-object.ts";
import { callerOf, principalOf } from "../../call/call.ts";
import type { ServerPorts } from "../../ports.ts";

type Plan = (view: KindView, group: ObjectOf<Group>, change: Change) => ObjectOf<Group>;

export function createGroupHandler({ objects, cache, clock }: ServerPorts): Partial<ServiceImpl<typeof GroupService>> {
  async function act(request: ObjectTarget, { values, signal }: HandlerContext, action: string, planAction: Plan) {
    // A client that waits knows by the generation whether a server has seen its request.
    const plan: Plan = (view, before, change) => ({
      ...planAction(view, before, change),
      metadata: { ...before.metadata, generation: before.metadata.generation + 1 },
    });
    const input = { ...request, caller: callerOf(values), principal: principalOf(values), action, plan };
    const group = await objects.act(groupKind, input, signal);
    return withStatus(cache.snapshot(), groupKind, group, clock.now());
  }

  return {
    scaleGroup: ({ count, ...request }, context) =>
      act(request, context, `scale to ${count}`, (_view, group, change) => planScale(group, count, change)),
    undoGroup: ({ toVersion, ...request }, context) =>
      act(request, context, `undo to ${toVersion}`, (view, group, change) => planUndo(group, view, toVersion, change)),
    promoteGroup: (request, context) =>
      act(request, context, "promote", (_view, group, change) => planPromote(group, change)),
    restartGroup: (request, context) =>
      act(request, context, "restart", (view, group, change) => planRestart(group, view, change)),
  };
}
