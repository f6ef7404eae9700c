/** `blixard volume attach` and `blixard volume detach`: they update the VM. */
import { setTimeout as sleep } from "node:timers/promises";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { type Volume, VolumeSchema, VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { defineCommand } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { WaitTimeoutError } from "../../failure.ts";
import { printable } from "../../output/text.ts";
import { DEFAULT_WAIT_TIMEOUT_MS, operationOptions, vmArgument } from "../vm/vm-operation.ts";

const POLL_MS = 200;

export const volumeAttach = defineCommand({
  description:
    "A running guest gets the disk at once, and a stopped VM when it starts. If the data is on another node, it is copied to the VM's node first. With a path, a container image gets the volume mounted there; it is formatted only if nothing has ever been written to it.",
  arguments: {
    volume: { description: "Name of the volume, or NAME:PATH.", complete: { kind: "volume" } },
    vm: vmArgument,
  },
  options: operationOptions,
  examples: [
    { command: "blixard volume attach uploads:/srv/uploads web --wait", explanation: "Mount a volume in a running VM" },
  ],
  async run(context, { volume, vm }, { operationId = "", ...options }) {
    const vms = await context.node.client(VmService);
    await vms.updateVm({ vm, spec: { volumes: [volume] }, operationId }, { signal: context.signal });
    await report(context, splitVolume(volume).name, "attached", options);
  },
});

export const volumeDetach = defineCommand({
  description:
    "A container image unmounts it as soon as no program uses it. In other guests, unmount it first. The volume keeps its data.",
  arguments: { volume: { description: "Name or ID of the volume.", complete: { kind: "volume" } } },
  options: operationOptions,
  examples: [{ command: "blixard volume detach uploads --wait", explanation: "Take a volume from its VM" }],
  async run(context, { volume }, { operationId = "", ...options }) {
    const { node, signal } = context;
    const { metadata, status } = await (await node.client(VolumeService)).getVolume({ name: volume }, { signal });
    const [name, vm] = [metadata?.name ?? volume, status?.vm ?? ""];
    if (vm !== "") {
      const vms = await node.client(VmService);
      const isWanted = (await vms.getVm({ vm }, { signal })).vm?.spec?.volumes.some(
        (text) => splitVolume(text).name === name,
      );
      if (isWanted === true) await vms.updateVm({ vm, removedVolumes: [name], operationId }, { signal });
    }
    await report(context, name, "detached", options);
  },
});

async function report(
  { node, io, printer, signal }: CommandContext,
  name: string,
  goal: "attached" | "detached",
  { wait, timeout = DEFAULT_WAIT_TIMEOUT_MS }: { readonly wait: boolean; readonly timeout: number | undefined },
): Promise<void> {
  const volumes = await node.client(VolumeService);
  const isReached = ({ status }: Volume): boolean => (goal === "attached" ? status?.state === goal : status?.vm === "");
  const endMs = performance.now() + timeout;
  let volume = await volumes.getVolume({ name }, { signal });
  for (let shown = ""; wait && !isReached(volume); volume = await volumes.getVolume({ name }, { signal })) {
    const message = volume.status?.message ?? "";
    // The leader detaches a lost volume in a moment, unless older disks have it.
    const isLost = volume.status?.state === "lost" && (goal === "attached" || message.includes("older-disks restore"));
    if (isLost) throw new BlixardError("VM_STATE_CONFLICT", `volume ${name} is lost: ${message}`);
    if (message.startsWith(`it cannot be ${goal}`)) {
      throw new BlixardError("VM_STATE_CONFLICT", `volume ${name}: ${message}`, { hint: hints[goal](name, volume) });
    }
    if (performance.now() > endMs) {
      const why = message === "" ? "" : `: ${message}`;
      throw new WaitTimeoutError(
        `volume ${name} is not ${goal} after ${formatDuration(timeout)}${why}`,
        hints[goal](name, volume),
      );
    }
    if (message !== "" && message !== shown) await io.stderr.write(`${printable(`volume ${name}: ${message}`)}\n`);
    shown = message;
    await sleep(POLL_MS, undefined, { signal });
  }
  const { vm = "", message = "" } = volume.status ?? {};
  const line = `volume ${name} is ${isReached(volume) ? "" : "being "}${goal}${vm && ` ${goal === "attached" ? "to" : "from"} ${vm}`}`;
  await printer.message(VolumeSchema, volume, () => [printable(`${line}${message && `; ${message}`}`)]);
}

const hints = {
  attached: (name: string) => `The node keeps trying. To give up: \`blixard volume detach ${name}\`.`,
  detached: (name: string, { status }: Volume) =>
    `The node keeps trying. To keep the volume: \`blixard volume attach ${[name, status?.path].filter(Boolean).join(":")} ${status?.vm}\`.`,
};
