/** Stores the result of an apply, and deletes the lists that it no longer needs. */
import { type Apply, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { deleteList } from "#store/repositories/apply-repository.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import { firstIdOf } from "./authorship.ts";
import type { ApplyContext } from "./context.ts";
import { describeRuns, withNotes } from "./plan-report.ts";

export async function endApply(
  { journal, view, clock }: ApplyContext,
  result: Partial<Apply>,
  notes: readonly string[],
): Promise<void> {
  const record = journal.record();
  const end = {
    jobRuns: describeRuns(view(), record),
    progress: "",
    remainingCount: 0,
    endTime: timeToMessage(clock.now()),
  };
  const apply = withNotes({ ...record.apply, ...result, ...end }, notes);
  // The declarations may contain secrets.
  const declared = deleteList(apply.id, "declared");
  if (apply.state !== ApplyState.WENT_BACK) return journal.save({ ...record, apply }, declared);
  const earlier = deleteList(firstIdOf(record), "earlier");
  await journal.save({ ...record, apply, earlierCount: 0, keptImages: [] }, declared, earlier);
}
