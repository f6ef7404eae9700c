/** `blixard vm start`, `stop`, `restart`, `pause`, `resume`, `suspend`, `migrate` and `scrub` */
import { anyText, defineCommand, flag, option } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { changeVms, forceOption, operationOptions, vmsArgument } from "./vm-operation.ts";

export const vmStart = defineCommand({
  summary: "Starts a VM.",
  arguments: { vm: vmsArgument },
  options: operationOptions,
  examples: [{ command: "blixard vm start web --wait", explanation: "Start a VM and wait until its guest is ready" }],
  run: (context, { vm: references }, options) =>
    changeVms(context, references, { method: "startVm", goal: "running", verb: "started", options }),
});

export const vmStop = defineCommand({
  summary: "Stops a VM gracefully, or by force after a timeout.",
  arguments: { vm: vmsArgument },
  options: { force: forceOption, ...operationOptions },
  examples: [
    {
      command: "blixard vm stop web --wait",
      explanation: "Shut down the guest, or force it to stop after its stop timeout",
    },
    { command: "blixard vm stop web --force", explanation: "Force the guest to stop at once" },
  ],
  run: (context, { vm: references }, { force, ...options }) =>
    changeVms(context, references, { method: "stopVm", fields: { force }, goal: "stopped", options }),
});

export const vmRestart = defineCommand({
  summary: "Restarts a VM.",
  arguments: { vm: vmsArgument },
  options: { force: forceOption, ...operationOptions },
  examples: [
    { command: "blixard vm restart web --wait", explanation: "Restart a VM and wait until its guest is ready" },
  ],
  run: (context, { vm: references }, { force, ...options }) =>
    changeVms(context, references, { method: "restartVm", fields: { force }, goal: "restarted", options }),
});

export const vmPause = defineCommand({
  summary: "Pauses a VM's virtual CPUs.",
  arguments: { vm: vmsArgument },
  options: operationOptions,
  examples: [{ command: "blixard vm pause web", explanation: "Stop the VM's virtual CPUs and keep its memory" }],
  run: (context, { vm: references }, options) =>
    changeVms(context, references, { method: "pauseVm", goal: "paused", options }),
});

export const vmResume = defineCommand({
  summary: "Resumes a paused or suspended VM.",
  arguments: { vm: vmsArgument },
  options: {
    fromDisk: flag("Only resume VMs whose memory `vm suspend` saved."),
    ...operationOptions,
  },
  examples: [
    { command: "blixard vm resume web", explanation: "Resume a VM" },
    { command: "blixard vm resume web --from-disk --wait", explanation: "Resume a suspended VM" },
  ],
  run: (context, { vm: references }, { fromDisk, ...options }) =>
    changeVms(context, references, {
      method: "resumeVm",
      fields: { fromDisk },
      goal: "running",
      verb: "resumed",
      options,
    }),
});

export const vmSuspend = defineCommand({
  summary: "Saves a VM's memory on disk and stops it.",
  description:
    "The VM then uses no memory and no CPU time, but its node keeps room for it. `vm resume` and `vm start` continue where it was, even after a reboot of the node. `vm restart` boots it instead.",
  arguments: { vm: vmsArgument },
  options: operationOptions,
  examples: [
    { command: "blixard vm suspend web --wait", explanation: "Free the memory that web uses on its node" },
    { command: "blixard vm resume web --from-disk --wait", explanation: "Continue where it was" },
  ],
  run: (context, { vm: references }, options) =>
    changeVms(context, references, { method: "suspendVm", goal: "suspended", options }),
});

export const vmMigrate = defineCommand({
  summary: "Moves a running VM to another node.",
  description:
    "The guest keeps its memory and its disks, and is halted only for a moment. A guest that changes its memory faster than the network carries it is slowed down. If it cannot move, it runs on where it is. Open connections to published ports end. Snapshots move along. If the new node has the copy of its disks, only the memory is sent, and the old node keeps the copy from then on. If a third node has the copy, one on the new node replaces it first, so the VM stays protected.",
  arguments: { vm: vmsArgument },
  options: {
    to: option(
      "NODE",
      "ID of the new node (default: the node of its disk copy, or the one on which the VM fits best).",
      anyText,
      { complete: "node" },
    ),
    cancel: flag("End a move that is under way. The guest runs on where it was."),
    ...operationOptions,
  },
  examples: [
    { command: "blixard vm migrate web --wait", explanation: "Move web to another node while it runs" },
    { command: "blixard vm migrate web --to node-2 --wait", explanation: "Choose the node" },
    { command: "blixard vm migrate web --cancel", explanation: "End its move" },
  ],
  async run(context, { vm: references }, { to: node = "", cancel, ...options }) {
    if (cancel && node !== "") usageError("--cancel and --to cannot be used together", "A VM has only one move.");
    if (cancel) {
      return changeVms(context, references, {
        method: "cancelVmMigration",
        goal: "running",
        verb: "kept on its node",
        options,
      });
    }
    return changeVms(context, references, { method: "migrateVm", fields: { node }, goal: "migrated", options });
  },
});

export const vmScrub = defineCommand({
  summary: "Compares both copies of a VM's disks, or repairs them.",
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
