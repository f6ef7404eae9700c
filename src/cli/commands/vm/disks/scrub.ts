/** `blixard vm scrub` */
import { defineCommand, flag } from "../../../command.ts";
import { changeVms, operationOptions, vmsArgument } from "../vm-operation.ts";

export const vmScrub = defineCommand({
  description:
    "The cluster does this by itself, by default once a week. The guest keeps running, and nothing is changed. With --wait, the command fails if the copies differ. A repair makes the second copy equal to the disks on which the guest runs. What it contained stays in the trash until you purge it, because either copy may have been the right one.",
  arguments: { vm: vmsArgument },
  options: {
    repair: flag("Replace a second copy that differs. The VM has no complete copy until that is done."),
    ...operationOptions,
  },
  examples: [
    { command: "blixard vm scrub db --wait", explanation: "Compare both copies of db's disks" },
    { command: "blixard vm scrub db --repair --wait", explanation: "Make them equal again" },
  ],
  run: (context, { vm: references }, { repair, ...options }) =>
    changeVms(context, references, {
      method: "scrubVm",
      fields: { repair },
      goal: repair ? "repaired" : "scrubbed",
      options,
    }),
});
