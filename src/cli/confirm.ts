/** Asks before a command gives up data. */
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { CommandContext } from "./context.ts";
import { printable } from "./output/text.ts";
import { usageError } from "./usage-error.ts";
import { flag } from "./command.ts";

/**
 * @param loss what is lost, in full sentences. It is always shown
 * @throws BlixardError USAGE without a terminal, CANCELLED unless the answer is yes
 */
export async function confirm({ io, signal }: CommandContext, loss: string, isConfirmed: boolean): Promise<void> {
  await io.stderr.write(`${printable(loss)}\n`);
  if (isConfirmed) return;
  if (!io.stdin.isTerminal) usageError("this needs a confirmation, and nothing was changed", "To confirm, add --yes.");
  await io.stderr.write("Continue? [y/N] ");
  // A terminal passes on whole lines.
  const line = await unlessAborted(io.stdin.read()[Symbol.asyncIterator]().next(), signal);
  const answer = line.done === true ? "" : Buffer.from(line.value).toString();
  if (!/^y(es)?$/i.test(answer.trim())) throw new BlixardError("CANCELLED", "nothing was changed");
}

/** Commands that delete data have these options. Scripts are not asked, because the trash lets them undo it. */
export const deletionOptions = {
  purge: flag("Delete the data for good. Otherwise, it stays in the trash for a day."),
  yes: flag("Do not ask.", { short: "y" }),
};

/** @param what is deleted @throws as `confirm` */
export function confirmDeletion(context: CommandContext, what: string, isForGood: boolean): Promise<void> {
  const undoing = isForGood ? "That cannot be undone." : "`blixard trash restore` can undo that for a day.";
  return confirm(context, `This deletes ${what}. ${undoing}`, false);
}
