/** Options that select VMs, and the filter for the API. */
import { create } from "@bufbuild/protobuf";
import { type VmFilter, VmFilterSchema, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { vmStates } from "#model/vm/vm.ts";
import { anyText, option, type OptionValues, repeated, repeatedByKey } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { keyValue, recordOf } from "../../values.ts";

export const filterOptions = {
  label: repeatedByKey(
    "KEY=VALUE",
    "Show only VMs with this label. With several labels, a VM must have all.",
    keyValue,
    { short: "l" },
  ),
  state: repeated("STATE", "Show only VMs in this state.", stateOf, { values: vmStates }),
  node: option("NODE", "Show only VMs on this node.", anyText, { complete: "node" }),
};

function stateOf(text: string): VmState {
  const state = vmStates.find((name) => name === text);
  if (state === undefined) return usageError(`"${text}" is not a valid state`, `States: ${vmStates.join(", ")}.`);
  return VmState[state.toUpperCase() as Uppercase<typeof state>];
}

export function createFilter(options: OptionValues<typeof filterOptions>): VmFilter {
  return create(VmFilterSchema, {
    labels: recordOf(options.label),
    states: [...options.state],
    ...(options.node !== undefined && { nodeId: options.node }),
  });
}
