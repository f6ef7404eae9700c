/**
 * Chooses the processor of VMs that name none: the best one that all nodes can run to which the VM could move. These
 * are the nodes with KVM that meet its constraints. Nodes that are down, cordoned or full count, because that passes.
 */
import type { Node } from "#model/cluster/node.ts";
import { planCommonCpu } from "#model/cluster/processor.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { matches } from "./neighbours.ts";

/** Results by constraints, for as long as no node changes. There may be a hundred VMs for each of a thousand nodes. */
const known = new WeakMap<readonly Node[], Map<string, WeakMap<object, { readonly commonCpu?: string }>>>();
const MAXIMUM_KNOWN_CONSTRAINTS = 256;

/** A part of the VM's assignment to this node. Empty: the node chooses. */
export function commonCpuOf(
  view: Pick<StoreView, "node" | "nodes">,
  { cpu, constraints }: Pick<VmSpec, "cpu" | "constraints">,
  nodeId: string,
): { readonly commonCpu?: string } {
  const { accelerator, processor } = view.node(nodeId) ?? {};
  if (cpu !== "" || accelerator !== "kvm" || processor === undefined) return {};
  const nodes = view.nodes();
  const byConstraints = known.getOrInsertComputed(nodes, () => new Map());
  if (byConstraints.size >= MAXIMUM_KNOWN_CONSTRAINTS) byConstraints.clear();
  const byProcessor = byConstraints.getOrInsertComputed(JSON.stringify(constraints), () => new WeakMap());
  return byProcessor.getOrInsertComputed(processor, () => {
    const suitable = nodes.filter(
      (node) => node.accelerator === "kvm" && !node.removed && constraints.every((term) => matches(term, node.labels)),
    );
    const commonCpu = planCommonCpu(processor, new Set(suitable.flatMap((node) => node.processor ?? [])));
    return commonCpu === undefined ? {} : { commonCpu };
  });
}
