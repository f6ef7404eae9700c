/** Options that select VMs, and the filter for the API. */
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { type VmFilter, VmFilterSchema, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { vmStates } from "#model/vm/vm.ts";
import { anyText, option, repeated } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { keyValue, type KeyValue } from "../../values.ts";

export const filterOptions = {
  label: repeated("KEY=VALUE", "Show only VMs with this label.", keyValue, { short: "l" }),
  state: repeated("STATE", "Show only VMs in this state.", stateOf, { values: vmStates }),
  node: option("NODE", "Show only VMs on this node.", anyText, { complete: "node" }),
};

const STATES: Readonly<Record<string, VmState>> = Object.fromEntries(
  vmStates.map((name) => [name, VmState[name.toUpperCase() as Uppercase<typeof name>]]),
);

function stateOf(text: string): VmState {
  return STATES[text] ?? usageError(`"${text}" is not a valid state`, `States: ${vmStates.join(", ")}.`);
}

export function createFilter(options: {
  readonly label: readonly KeyValue[];
  readonly state: readonly VmState[];
  readonly node: string | undefined;
}): VmFilter {
  const init: MessageInitShape<typeof VmFilterSchema> = {
    labels: Object.fromEntries(options.label.map(({ key, value }) => [key, value])),
    states: [...options.state],
    nodeId: options.node ?? "",
  };
  return create(VmFilterSchema, init);
}
