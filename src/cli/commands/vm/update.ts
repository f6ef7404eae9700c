/** `blixard vm update` */
import { create } from "@bufbuild/protobuf";
import { UpdateVmRequestSchema, UpdateVmResponseSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { vmSpecFromMessage, vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { anyText, defineCommand, repeated } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { mergeNetworks, type NetworkDraft } from "../../vm/vm-draft.ts";
import { changeableSpecOptions, containerCommand, vmDraftFromOptions } from "../../vm/vm-options.ts";
import { vmArgument } from "./vm-operation.ts";

export const vmUpdate = defineCommand({
  description:
    "Labels can change at any time. For all other settings, stop the VM first; they apply from its next start. Settings that are not given stay as they are. Labels, variables and disks are added to those of the VM; ports, constraints and affinities replace them. Disks can only grow.",
  arguments: { vm: vmArgument, command: containerCommand },
  options: {
    ...changeableSpecOptions,
    removeLabel: repeated("KEY", "Remove this label.", anyText),
    operationId: operationIdOption,
    ...nodeOptions,
  },
  examples: [
    {
      command: "blixard vm update web --label tier=front --remove-label test",
      explanation: "Change the labels of a VM",
    },
    {
      command:
        "blixard vm stop web --wait && blixard vm update web --memory 2GiB --publish 8080:80 && blixard vm start web",
      explanation: "Give a VM more memory, and publish a port",
    },
  ],
  run: async (context, { vm, command }, { removeLabel, operationId = "", ...options }) => {
    const { network, ...others } = vmDraftFromOptions({ ...options, command }, context.io.environment);
    const { merged, expectedNetwork } = await completeNetwork(context, vm, network);
    const spec = vmSpecToMessage({ ...others, network: merged });
    const removedLabels = [...removeLabel];
    const request = create(UpdateVmRequestSchema, { vm, spec, removedLabels, expectedNetwork, operationId });
    const vms = await context.node.client(VmService);
    const response = await vms.updateVm(request, { signal: context.signal });
    await context.printer.message(UpdateVmResponseSchema, response, () => [
      printable(`${response.vm?.name ?? vm} is updated`),
    ]);
  },
});

/** The API takes the whole network, and refuses it if another request changes the one that is read here. */
async function completeNetwork({ node, signal }: CommandContext, vm: string, draft: NetworkDraft = {}) {
  if (Object.values(draft).every((value) => value === undefined)) return {};
  const vms = await node.client(VmService);
  const { spec } = (await vms.getVm({ vm }, { signal })).vm ?? {};
  const merged = mergeNetworks(draft, spec === undefined ? {} : vmSpecFromMessage(spec).network);
  return { merged, expectedNetwork: spec?.network };
}
