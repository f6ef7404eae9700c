/** `blixard vm update` */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { UpdateVmResponseSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { pendingText } from "#view/vm-texts.ts";
import { vmSpecFromMessage, vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { anyText, defineCommand, flag, repeated } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { changeOptions, vmArgument } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";
import { mergeNetworks, type NetworkDraft } from "../../vm/vm-draft.ts";
import { changeableSpecOptions, containerCommand, vmDraftFromOptions } from "../../vm/vm-options.ts";

export const vmUpdate = defineCommand({
  summary: "Changes the settings of a VM.",
  description:
    "Labels, limits, volumes and rules for the placement change at once. All other settings apply when you next start or restart the VM; until then, `vm get` shows them as pending. Another image, host name, user data or other SSH keys need a new root disk; the VM keeps its other disks. Settings that are not given stay as they are. Labels, variables, disks and volumes are added to those of the VM; ports, keys, constraints and affinities replace them. Disks can only grow.",
  arguments: { vm: vmArgument, command: containerCommand },
  options: {
    ...changeableSpecOptions,
    removeLabel: repeated("KEY", "Remove this label.", anyText),
    removeVolume: repeated("NAME", "Detach this volume.", anyText, { complete: { kind: "volume" } }),
    unprotect: flag("Allow the deletion of the VM again."),
    replaceRootDisk: flag(
      "Accept that the content of a persistent root disk is lost, if the VM needs a new one. A VM that mounts a volume does not need this.",
    ),
    ...changeOptions,
  },
  examples: [
    {
      command: "blixard vm update web --label tier=front --remove-label test",
      explanation: "Change the labels of a VM",
    },
    {
      command: "blixard vm update web --memory 2GiB --publish 8080:80 && blixard vm restart web",
      explanation: "Give a VM more memory, and publish a port",
    },
    {
      command: "blixard vm update web --cpu-limit 0.5 --disk-iops none",
      explanation: "Limit a running VM to half a CPU, and remove its limit on disk operations",
    },
    {
      command: "blixard vm update db --image postgres-18 --replace-root-disk && blixard vm restart db --wait",
      explanation: "Give a VM a new image, and keep the data on its other disks",
    },
  ],
  run: async (
    context,
    { vm, command },
    { removeLabel, removeVolume, unprotect, replaceRootDisk, operationId = "", ...options },
  ) => {
    const { network, ...others } = vmDraftFromOptions({ ...options, command }, context.io.environment);
    if (unprotect && others.protect === true)
      usageError("--protect and --unprotect contradict each other", "Give one of them.");
    const { merged, expectedNetwork } = await completeNetwork(context, vm, network);
    const spec = vmSpecToMessage({ ...others, network: merged, ...(unprotect && { protect: false }) });
    // Elsewhere, a VM without a lifetime has no such field.
    if (others.lifetimeMs === 0) spec.lifetime = durationFromMs(0);
    const removedLabels = [...removeLabel];
    const request = {
      vm,
      spec,
      removedLabels,
      removedVolumes: [...removeVolume],
      expectedNetwork,
      operationId,
      replaceRootDisk,
    };
    const vms = await context.node.client(VmService);
    const response = await vms.updateVm(request, { signal: context.signal });
    await context.printer.message(UpdateVmResponseSchema, response, () => {
      const name = response.vm?.name ?? vm;
      const pending = response.vm === undefined ? "" : pendingText(response.vm);
      return [printable(`${name} is updated${pending === "" ? "" : `. Pending: ${pending}`}`)];
    });
  },
});

/** The API takes the whole network, and refuses it if another request changes the one that is read here. */
async function completeNetwork({ node, signal }: CommandContext, vm: string, draft: NetworkDraft = {}) {
  if (Object.values(draft).every((value) => value === undefined)) return {};
  const vms = await node.client(VmService);
  const found = (await vms.getVm({ vm }, { signal })).vm;
  const spec = found?.pending?.spec ?? found?.spec;
  const merged = mergeNetworks(draft, spec === undefined ? {} : vmSpecFromMessage(spec).network);
  return { merged, expectedNetwork: spec?.network };
}
