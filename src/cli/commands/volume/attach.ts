/** `blixard volume attach` and `blixard volume detach`: they update the VM. */
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { type Volume, VolumeSchema, VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { defineCommand } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { vmArgument } from "../../node-options.ts";
import { startLimit, type TimeLimit, type Unfinished, VM_TIMEOUT_MS, waitFor, type WaitOptions } from "../../wait.ts";
import { operationOptions } from "../vm/vm-operation.ts";

type Goal = "attached" | "detached";

export const volumeAttach = defineCommand({
  summary: "Gives a VM a volume.",
  description:
    "A running guest gets the disk at once, and a stopped VM when it starts. If the data is on another node, it is copied to the VM's node first. With a path, a container image gets the volume mounted there; it is formatted only if nothing has ever been written to it.",
  arguments: {
    volume: { description: "Name of the volume, or NAME:PATH.", complete: { kind: "volume" } },
    vm: vmArgument,
  },
  options: operationOptions,
  examples: { "Mount a volume in a running VM": "blixard volume attach uploads:/srv/uploads web --wait" },
  async run(context, { volume, vm }, { operationId = "", ...options }) {
    await context.node.client(VmService).updateVm({ vm, spec: { volumes: [volume] }, operationId });
    await report(context, splitVolume(volume).name, "attached", options);
  },
});

export const volumeDetach = defineCommand({
  summary: "Takes a volume from its VM.",
  description:
    "A container image unmounts it as soon as no program uses it. In other guests, unmount it first. The volume keeps its data.",
  arguments: { volume: { description: "Name or ID of the volume.", complete: { kind: "volume" } } },
  options: operationOptions,
  examples: { "Take a volume from its VM": "blixard volume detach uploads --wait" },
  async run(context, { volume }, { operationId = "", ...options }) {
    const { node } = context;
    const { metadata, status } = await node.client(VolumeService).getVolume({ name: volume });
    const name = metadata?.name ?? volume;
    const vm = status?.vm ?? "";
    if (vm !== "") {
      const vms = node.client(VmService);
      const isWanted = (await vms.getVm({ vm })).vm?.spec?.volumes.some((text) => splitVolume(text).name === name);
      if (isWanted === true) await vms.updateVm({ vm, removedVolumes: [name], operationId });
    }
    await report(context, name, "detached", options);
  },
});

function isReached(goal: Goal, { status }: Volume): boolean {
  return goal === "attached" ? status?.state === goal : status?.vm === "";
}

export function waitForVolume(context: CommandContext, limit: TimeLimit, name: string, goal: Goal): Promise<Volume> {
  return waitFor(context, limit, {
    name: `volume ${name}`,
    goal,
    hint: `\`blixard volume get ${name}\` shows its state.`,
    async *read(call) {
      yield await context.node.client(VolumeService).getVolume({ name }, call);
    },
    judge: (found) => (isReached(goal, found) ? undefined : describeUnfinished(name, goal, found)),
  });
}

async function report(context: CommandContext, name: string, goal: Goal, options: WaitOptions): Promise<void> {
  const volume = options.wait
    ? await waitForVolume(context, startLimit(options.timeout ?? VM_TIMEOUT_MS), name, goal)
    : await context.node.client(VolumeService).getVolume({ name });
  const { vm = "", message = "" } = volume.status ?? {};
  const line = `volume ${name} is ${isReached(goal, volume) ? "" : "being "}${goal}${vm && ` ${goal === "attached" ? "to" : "from"} ${vm}`}`;
  await context.printer.outcome(VolumeSchema, volume, `${line}${message && `; ${message}`}`);
}

/** @throws BlixardError VM_STATE_CONFLICT if waiting does not help */
function describeUnfinished(name: string, goal: Goal, volume: Volume): Unfinished {
  const { state = "", message = "", hasFailed = false } = volume.status ?? {};
  const hint = hints[goal](name, volume);
  if (hasFailed && state === "lost") throw new BlixardError("VM_STATE_CONFLICT", `volume ${name} is lost: ${message}`);
  if (hasFailed) throw new BlixardError("VM_STATE_CONFLICT", `volume ${name}: ${message}`, { hint });
  return { state, detail: message, reason: message || `it is ${state}`, hint };
}

const hints = {
  attached: (name: string) => `The node keeps trying. To give up: \`blixard volume detach ${name}\`.`,
  detached: (name: string, { status }: Volume) =>
    `The node keeps trying. To keep the volume: \`blixard volume attach ${[name, status?.path].filter(Boolean).join(":")} ${status?.vm}\`.`,
};
