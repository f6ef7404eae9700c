/** `blixard vm start`, `stop`, `restart`, `pause`, `resume`, `suspend`, `migrate` and `scrub` */
import { anyText, defineCommand, flag, repeated, textOption } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { changeVms, forceOption, operationOptions, vmsArgument } from "./vm-operation.ts";

const programOption = (verb: string) =>
  repeated("NAME", `${verb} only this program, while the others run on. The VM's own program is "main".`, anyText);

/** The guest kills a program that ignores its stop signal after the stop timeout. */
function refuseForcedPrograms(force: boolean, isPartial: boolean): void {
  if (force && isPartial)
    usageError("--force ends the whole guest, not single programs", "Leave it out, or give a shorter --stop-timeout.");
}

export const vmStart = defineCommand({
  summary: "Starts a VM.",
  arguments: { vm: vmsArgument },
  options: { program: programOption("Start"), ...operationOptions },
  examples: { "Start a VM and wait until its guest is ready": "blixard vm start web --wait" },
  run: (context, { vm }, { program: programs, ...options }) =>
    changeVms(context, vm, { method: "startVm", fields: { programs }, goal: "running", verb: "started", options }),
});

export const vmStop = defineCommand({
  summary: "Stops a VM gracefully, or by force after a timeout.",
  arguments: { vm: vmsArgument },
  options: { force: forceOption, program: programOption("Stop"), ...operationOptions },
  examples: {
    "Shut down the guest, or force it to stop after its stop timeout": "blixard vm stop web --wait",
    "Force the guest to stop at once": "blixard vm stop web --force",
    "Stop one of its programs": "blixard vm stop web --program worker",
  },
  run(context, { vm }, { force, program: programs, ...options }) {
    refuseForcedPrograms(force, programs.length > 0);
    const goal =
      programs.length === 0 ? ({ goal: "stopped" } as const) : ({ goal: "running", verb: "changed" } as const);
    return changeVms(context, vm, { method: "stopVm", fields: { force, programs }, ...goal, options });
  },
});

export const vmRestart = defineCommand({
  summary: "Restarts a VM.",
  description:
    "The VM gets its pending settings. If it served before, and does not serve with them for 20 seconds, its earlier settings return. With --wait, the command then fails with the reason. With --program or --changed, a VM with several programs does not boot, and its routes hold requests until the restarted programs accept them. With --program, the settings stay pending if they also touch other programs.",
  arguments: { vm: vmsArgument },
  options: {
    force: forceOption,
    program: programOption("Restart"),
    changed: flag("Restart only the programs that the pending settings touch. The VM boots if a setting needs that."),
    ...operationOptions,
  },
  examples: {
    "Restart a VM and wait until its guest is ready": "blixard vm restart web --wait",
    "Restart one of its programs, without a boot": "blixard vm restart web --program worker --wait",
  },
  run(context, { vm }, { force, program: programs, changed: onlyChanged, ...options }) {
    refuseForcedPrograms(force, programs.length > 0 || onlyChanged);
    if (programs.length > 0 && onlyChanged)
      usageError("--program and --changed exclude each other", "Give one of them.");
    const fields = { force, programs, onlyChanged };
    return changeVms(context, vm, { method: "restartVm", fields, goal: "restarted", options });
  },
});

export const vmPause = defineCommand({
  summary: "Pauses a VM's virtual CPUs.",
  arguments: { vm: vmsArgument },
  options: operationOptions,
  examples: { "Stop the VM's virtual CPUs and keep its memory": "blixard vm pause web" },
  run: (context, { vm }, options) => changeVms(context, vm, { method: "pauseVm", goal: "paused", options }),
});

export const vmResume = defineCommand({
  summary: "Resumes a paused or suspended VM.",
  arguments: { vm: vmsArgument },
  options: {
    fromDisk: flag("Only resume VMs whose memory `vm suspend` saved."),
    ...operationOptions,
  },
  examples: {
    "Resume a VM": "blixard vm resume web",
    "Resume a suspended VM": "blixard vm resume web --from-disk --wait",
  },
  run: (context, { vm }, { fromDisk, ...options }) =>
    changeVms(context, vm, { method: "resumeVm", fields: { fromDisk }, goal: "running", verb: "resumed", options }),
});

export const vmSuspend = defineCommand({
  summary: "Saves a VM's memory on disk and stops it.",
  description:
    "The VM then uses no memory and no CPU time, but its node keeps room for it. `vm resume` and `vm start` continue where it was, even after a reboot of the node. `vm restart` boots it instead.",
  arguments: { vm: vmsArgument },
  options: operationOptions,
  examples: {
    "Free the memory that web uses on its node": "blixard vm suspend web --wait",
    "Continue where it was": "blixard vm resume web --from-disk --wait",
  },
  run: (context, { vm }, options) => changeVms(context, vm, { method: "suspendVm", goal: "suspended", options }),
});

export const vmMigrate = defineCommand({
  summary: "Moves a running VM to another node.",
  description:
    "The guest keeps its memory and its disks, and is halted only for a moment. A guest that changes its memory faster than the network carries it is slowed down. If it cannot move, it runs on where it is. Open connections to ports that answer only on its node end. Snapshots move along. If the new node has the copy of its disks, only the memory is sent, and the old node keeps the copy from then on. If a third node has the copy, one on the new node replaces it first, so the VM stays protected. In a cluster of two nodes, a VM with two copies that you move off the server is frozen while the server is off, so use `blixard node drain` before you switch that off.",
  arguments: { vm: vmsArgument },
  options: {
    to: textOption(
      "NODE",
      "ID of the new node (default: the node of its disk copy, or the one on which the VM fits best).",
      { complete: "node" },
    ),
    cancel: flag("End a move that is under way. The guest runs on where it was."),
    ...operationOptions,
  },
  examples: {
    "Move web to another node while it runs": "blixard vm migrate web --wait",
    "Choose the node": "blixard vm migrate web --to node-2 --wait",
    "End its move": "blixard vm migrate web --cancel",
  },
  async run(context, { vm }, { to: node = "", cancel, ...options }) {
    if (cancel && node !== "") usageError("--cancel and --to cannot be used together", "A VM has only one move.");
    if (cancel) {
      return changeVms(context, vm, {
        method: "cancelVmMigration",
        goal: "running",
        verb: "kept on its node",
        options,
      });
    }
    return changeVms(context, vm, { method: "migrateVm", fields: { node }, goal: "migrated", options });
  },
});

export const vmScrub = defineCommand({
  summary: "Compares both copies of a VM's disks, or repairs them.",
  description:
    "The cluster does this by itself, by default once a week. The guest keeps running, and nothing is changed. With --wait, the command fails if the copies differ. Such a copy never takes over, and the cluster repairs it after ten minutes. A repair makes the second copy equal to the disks on which the guest runs. What it contained stays in the trash until you purge it, because either copy may have been the right one.",
  arguments: { vm: vmsArgument },
  options: {
    repair: flag("Replace a second copy that differs now. The VM has no complete copy until that is done."),
    ...operationOptions,
  },
  examples: {
    "Compare both copies of db's disks": "blixard vm scrub db --wait",
    "Make them equal again": "blixard vm scrub db --repair --wait",
  },
  run: (context, { vm }, { repair, ...options }) =>
    changeVms(context, vm, { method: "scrubVm", fields: { repair }, goal: repair ? "repaired" : "scrubbed", options }),
});
