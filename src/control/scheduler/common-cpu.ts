/**
 * Chooses the width of a VM's addresses, and its processor if it names none: the best that all nodes can run to which the
 * VM could move. These are the nodes with KVM that meet its constraints. Nodes that are down, cordoned or full count,
 * because that passes.
 */
import type { ClusterAddressBits } from "#model/cluster/address-width.ts";
import type { Node } from "#model/cluster/node.ts";
import { planCommonCpu } from "#model/cluster/processor.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { matches } from "./neighbours.ts";

interface CommonCpu extends ClusterAddressBits {
  readonly commonCpu?: string | undefined;
}

/** Results by constraints, for as long as no node changes. There may be a hundred VMs for each of a thousand nodes. */
const known = new WeakMap<readonly Node[], Map<string, WeakMap<object, CommonCpu>>>();
const MAXIMUM_KNOWN_CONSTRAINTS = 256;

/** A part of the VM's assignment to this node. Empty: the node chooses. */
export function commonCpuOf(
  view: Pick<StoreView, "node" | "nodes">,
  { cpu, constraints }: Pick<VmSpec, "cpu" | "constraints">,
  nodeId: string,
): CommonCpu {
  const { accelerator, processor } = view.node(nodeId) ?? {};
  if (accelerator !== "kvm" || processor === undefined) return {};
  const nodes = view.nodes();
  const byConstraints = known.getOrInsertComputed(nodes, () => new Map());
  if (byConstraints.size >= MAXIMUM_KNOWN_CONSTRAINTS) byConstraints.clear();
  const byProcessor = byConstraints.getOrInsertComputed(JSON.stringify(constraints), () => new WeakMap());
  const { commonCpu, ...widths } = byProcessor.getOrInsertComputed(processor, (): CommonCpu => {
    const withKvm = nodes.filter((node) => node.accelerator === "kvm");
    const suitable = withKvm.filter((node) => !node.removed && constraints.every((term) => matches(term, node.labels)));
    const processors = new Set(suitable.flatMap((node) => node.processor ?? []));
    const reachable = [processor, ...processors].filter(({ vendor }) => vendor === processor.vendor);
    const knownBits = reachable.flatMap(({ addressBits }) => addressBits ?? []);
    const { addressBits: soleAddressBits } = processor;
    const isSole = withKvm.every((node) => node.processor?.addressBits === soleAddressBits);
    return {
      commonCpu: planCommonCpu(processor, processors),
      ...(knownBits.length > 0 && { commonAddressBits: Math.min(...knownBits) }),
      ...(isSole && soleAddressBits !== undefined && { soleAddressBits }),
    };
  });
  return cpu === "" && commonCpu !== undefined ? { commonCpu, ...widths } : widths;
}
