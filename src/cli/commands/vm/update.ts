/** `blixard vm update` */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { UpdateVmResponseSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { requestFieldName } from "#model/vm/vm-fields.ts";
import { resettableFields } from "#model/vm/vm-update.ts";
import { pendingText } from "#view/vm-texts.ts";
import { vmSpecFromMessage, vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { anyText, defineCommand, flag, repeated } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { changeOptions, vmArgument } from "../../node-options.ts";
import { usageError } from "../../usage-error.ts";
import { mergeNetworks, type NetworkDraft } from "../../vm/vm-draft.ts";
import { changeableSpecOptions, containerCommand, readVmDraft } from "../../vm/vm-options.ts";
import { resetWordOf } from "../../vm/vm-settings-options.ts";

const fieldOfResetWord = new Map(resettableFields.map((name) => [resetWordOf(name), requestFieldName(name)]));
const resetWords = [...fieldOfResetWord.keys()];

export const vmUpdate = defineCommand({
  summary: "Changes the settings of a VM.",
  description:
    "Labels, limits, disks, volumes and rules for the placement change at once. A paused VM gets volumes when it resumes. All other settings, and the disks of a paused or suspended VM, apply when you next start or restart the VM; until then, `vm get` shows them as pending. Another image, host name, user data or other SSH keys need a new root disk; the VM keeps its other disks. Settings that are not given stay as they are. Labels, variables, secrets, files, programs, disks and volumes are added to those of the VM; ports, keys, constraints and affinities replace them. Disks can only grow.",
  arguments: { vm: vmArgument, command: containerCommand },
  options: {
    ...changeableSpecOptions,
    removeLabel: repeated("KEY", "Remove this label.", anyText),
    removeEnv: repeated("NAME", "Remove this environment variable.", anyText),
    removeVolume: repeated("NAME", "Detach this volume.", anyText, { complete: { kind: "volume" } }),
    removeSecret: repeated("VARIABLE|PATH", "Remove the secret that the guest gets there.", anyText),
    removeProgram: repeated("NAME", "Remove this further program, with its variables and secrets.", anyText),
    removeMount: repeated("PATH", "Remove the file or folder that the guest gets there.", anyText),
    reset: repeated(
      "SETTING",
      "Return a setting to its default. Give the name of its option, such as alias.",
      anyText,
      { values: resetWords },
    ),
    unprotect: flag("Allow the deletion of the VM again."),
    replaceRootDisk: flag(
      "Accept that the content of a persistent root disk is lost, if the VM needs a new one. A VM that mounts a volume, or whose image declares one, does not need this.",
    ),
    ...changeOptions,
  },
  examples: {
    "Change the labels of a VM": "blixard vm update web --label tier=front --remove-label test",
    "Give a VM more memory, and publish a port":
      "blixard vm update web --memory 2GiB --publish 8080:80 && blixard vm restart web",
    "Limit a running VM to half a CPU, and remove its limit on disk operations":
      "blixard vm update web --cpu-limit 0.5 --disk-iops none",
    "Give a VM a new image, and keep the data on its other disks":
      "blixard vm update db --image postgres-18 --replace-root-disk && blixard vm restart db --wait",
  },
  run: async (context, { vm, command }, { unprotect, replaceRootDisk, operationId = "", ...options }) => {
    const { network, ...others } = await readVmDraft({ ...options, command }, context);
    if (unprotect && others.protect === true)
      usageError("--protect and --unprotect contradict each other", "Give one of them.");
    const resetFields = [...options.reset.map(fieldToReset), ...options.removeEnv.map((name) => `environment.${name}`)];
    const { merged, expectedNetwork } = resetFields.includes("network")
      ? { merged: mergeNetworks(network ?? {}, {}), expectedNetwork: undefined }
      : await completeNetwork(context, vm, network);
    const spec = vmSpecToMessage({ ...others, network: merged, ...(unprotect && { protect: false }) });
    // Elsewhere, a VM without a lifetime has no such field.
    if (others.lifetimeMs === 0) spec.lifetime = durationFromMs(0);
    const { removeLabel: removedLabels, removeVolume: removedVolumes, removeSecret: removedSecrets } = options;
    const request = {
      vm,
      spec,
      removedLabels,
      removedVolumes,
      removedSecrets,
      removedPrograms: options.removeProgram,
      removedFiles: options.removeMount,
      resetFields,
      expectedNetwork,
      operationId,
      replaceRootDisk,
    };
    const response = await context.node.client(VmService).updateVm(request);
    const pending = response.vm === undefined ? "" : pendingText(response.vm);
    const outcome = `${response.vm?.name ?? vm} is updated${pending && `. Pending: ${pending}`}`;
    await context.printer.outcome(UpdateVmResponseSchema, response, outcome);
  },
});

function fieldToReset(word: string): string {
  return fieldOfResetWord.get(word) ?? usageError(`--reset: "${word}" is not one of ${resetWords.join(", ")}`);
}

/** The API takes the whole network, and refuses it if another request changes the one that is read here. */
async function completeNetwork({ node }: CommandContext, vm: string, draft: NetworkDraft = {}) {
  if (Object.values(draft).every((value) => value === undefined)) return {};
  const vms = node.client(VmService);
  const found = (await vms.getVm({ vm })).vm;
  const spec = found?.pending?.spec ?? found?.spec;
  const merged = mergeNetworks(draft, spec === undefined ? {} : vmSpecFromMessage(spec).network);
  return { merged, expectedNetwork: spec?.network };
}
