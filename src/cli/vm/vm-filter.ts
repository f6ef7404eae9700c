/** The options that select VMs. */
import { create } from "@bufbuild/protobuf";
import { type VmFilter, VmFilterSchema, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { vmStates } from "#model/vm/vm.ts";
import { type OptionValues, repeated, textOption } from "../command.ts";
import { usageError } from "../usage-error.ts";
import { labelOption } from "../values.ts";

export const filterOptions = {
  label: labelOption("Show only VMs with this label. With several labels, a VM must have all."),
  state: repeated("STATE", "Show only VMs in this state.", stateOf, { values: vmStates }),
  node: textOption("NODE", "Show only VMs on this node.", { complete: "node" }),
};

function stateOf(text: string): VmState {
  const state = vmStates.find((name) => name === text);
  if (state === undefined) return usageError(`"${text}" is not a valid state`, `States: ${vmStates.join(", ")}.`);
  return VmState[state.toUpperCase() as Uppercase<typeof state>];
}

export function createFilter(options: OptionValues<typeof filterOptions>): VmFilter {
  return create(VmFilterSchema, {
    labels: options.label,
    states: options.state,
    ...(options.node !== undefined && { nodeId: options.node }),
  });
}
