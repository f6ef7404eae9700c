/** `blixard vm start`, `stop`, `restart`, `pause`, `resume` and `suspend` */
import { defineCommand, flag } from "../../command.ts";
import { changeVms, operationOptions, vmsArgument, forceOption } from "./vm-operation.ts";

export const vmStart = defineCommand({
  arguments: { vm: vmsArgument },
  options: operationOptions,
  examples: [{ command: "blixard vm start web --wait", explanation: "Start a VM and wait until its guest is ready" }],
  run: (context, { vm: references }, options) =>
    changeVms(context, references, { method: "startVm", goal: "running", verb: "started", options }),
});

export const vmStop = defineCommand({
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
  arguments: { vm: vmsArgument },
  options: { force: forceOption, ...operationOptions },
  examples: [
    { command: "blixard vm restart web --wait", explanation: "Restart a VM and wait until its guest is ready" },
  ],
  run: (context, { vm: references }, { force, ...options }) =>
    changeVms(context, references, { method: "restartVm", fields: { force }, goal: "restarted", options }),
});

export const vmPause = defineCommand({
  arguments: { vm: vmsArgument },
  options: operationOptions,
  examples: [{ command: "blixard vm pause web", explanation: "Stop the VM's virtual CPUs and keep its memory" }],
  run: (context, { vm: references }, options) =>
    changeVms(context, references, { method: "pauseVm", goal: "paused", options }),
});

export const vmResume = defineCommand({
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
