/** The methods that only jobs have. `object-handler.ts` has the others. */
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import type { CancelJobRequest, JobService, RunJobRequest } from "#gen/api/blixard/v1/job_pb.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { cancelRun, requestRun } from "#kinds/declared/job/runs.ts";
import { withStatus } from "#kinds/plan-object.ts";
import { callerOf, principalOf } from "../../call/call.ts";
import type { ServerPorts } from "../../ports.ts";

export function createJobHandler({ objects, cache, clock }: ServerPorts): Partial<ServiceImpl<typeof JobService>> {
  const act =
    (action: string, assign: typeof requestRun) =>
    async (request: RunJobRequest | CancelJobRequest, { values, signal }: HandlerContext) => {
      const input = { ...request, caller: callerOf(values), principal: principalOf(values), action };
      const job = await objects.act(
        jobKind,
        { ...input, plan: (_view, before, change) => ({ ...before, assigned: assign(before, change) }) },
        signal,
      );
      return withStatus(cache.snapshot(), jobKind, job, clock.now());
    };
  return { runJob: act("run", requestRun), cancelJob: act("cancel", cancelRun) };
}
