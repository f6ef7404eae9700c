/**
 * Describes what the processors of nodes offer, and decides which of it guests get. Pure.
 *
 * A guest's processor (`cpu`) is written as for QEMU: a model, then features that are added or removed, as in
 * `EPYC-v2,+amd-ssbd`. A model with a version is the same on every node. The model `host` has all features of its node,
 * so another node continues such a guest only if it has them too, and hides the others.
 *
 * Guests get a named model, not all features that the nodes have in common. A guest depends on every feature that it
 * has seen, and updates of kernels and microcode remove rare ones. A few important features are added to the model,
 * because one missing feature can rule out all recent models. Without KVM, the default is a small model, which boots
 * faster.
 */

export interface Processor {
  readonly vendor: string;
  /** Features that guests can have, with QEMU's names. Sorted. */
  readonly features: readonly string[];
  /** The models that the node's QEMU knows, the best first. */
  readonly models: readonly ProcessorModel[];
  /** The width of its physical addresses. Absent: the node has no KVM, or has not reported it. */
  readonly addressBits?: number | undefined;
}

export interface ProcessorModel {
  /** The model's name with its version, for example "EPYC-v2". */
  readonly name: string;
  /** Names without a version. What they mean depends on the machine type, so guests never get them. */
  readonly aliases: readonly string[];
  /** Features that the node lacks for it, at most `MAXIMUM_NAMED_FEATURES`. Empty: it can run the model. */
  readonly missing: readonly string[];
  /** The `importantFeatures` that the node has, but the model lacks. Empty if the node cannot run the model. */
  readonly extras: readonly string[];
}

/** The processor of a guest that has booted. */
export interface GuestProcessor {
  readonly cpu: string;
  /** With KVM, a guest sees the vendor of its host, whatever its model is. Absent: unknown. */
  readonly cpuVendor?: string | undefined;
  /** All its features, if its model is `host`. */
  readonly cpuFeatures?: readonly string[] | undefined;
  /** The width of its physical addresses, if it depends on the host: see `address-width.ts`. */
  readonly addressBits?: number | undefined;
}

export const HOST_CPU = "host";
/** The default without KVM, which every node can emulate: x86-64-v2, which many distributions need. More slows the boot down. */
export const TCG_CPU = "qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt,+cx16,+lahf-lm";
export const MAXIMUM_NAMED_FEATURES = 12;

/**
 * Guests that name no model get these if all nodes have them. A node that lacks one rare feature may be able to run only
 * a very old model, on which many distributions would not start.
 */
export const importantFeatures = [
  // The levels x86-64-v2, v3 and v4. Source: the System V ABI for x86-64.
  ...["cx16", "lahf-lm", "popcnt", "pni", "sse4.1", "sse4.2", "ssse3"],
  ...["xsave", "avx", "avx2", "bmi1", "bmi2", "f16c", "fma", "abm", "movbe"],
  ...["avx512f", "avx512bw", "avx512cd", "avx512dq", "avx512vl"],
  ...["aes", "pclmulqdq", "sha-ni", "rdrand"],
  // Protection against side channels, and large pages. Source: QEMU's documentation, "Important CPU features".
  ...["pcid", "spec-ctrl", "stibp", "ssbd", "md-clear", "ibpb", "amd-stibp", "amd-ssbd", "virt-ssbd", "pdpe1gb"],
];

/** With these, a guest can run guests of its own. QEMU removes their details together with them. */
const NESTING: Readonly<Record<string, RegExp>> = {
  vmx: /^vmx-/,
  svm: /^(?:npt|lbrv|svm-lock|nrip-save|tsc-scale|vmcb-clean|flushbyasid|decodeassists|pause-filter|pfthreshold|avic|v-vmsave-vmload|vgif|vnmi|svme-addr-chk)$/,
};

function parseCpu(cpu: string) {
  const [model = "", ...changes] = cpu.split(",");
  const withSign = (sign: string): string[] => changes.flatMap((text) => (text.startsWith(sign) ? text.slice(1) : []));
  return { model, added: withSign("+"), removed: withSign("-") };
}

function findModel({ models }: Processor, wanted: string): ProcessorModel | undefined {
  return models.find(({ name, aliases }) => name === wanted || aliases.includes(wanted));
}

/** The features with which a user asks for a guest that can run guests. */
export function nestingFeaturesOf(cpu: string): readonly string[] {
  const { added } = parseCpu(cpu);
  return Object.keys(NESTING).filter((feature) => added.includes(feature));
}

export function withoutNesting(cpu: string): string {
  const asked = nestingFeaturesOf(cpu).map((feature) => `+${feature}`);
  return cpu
    .split(",")
    .filter((word) => !asked.includes(word))
    .join(",");
}

/**
 * The processor for QEMU. Nested guests widen the attack surface of the host, so only the VM's own setting allows them.
 * A model may include them, and a saved guest brings its own processor. In QEMU, a removal wins over all other words.
 * @param wanted from the VM's spec
 */
export function hideNesting(cpu: string, wanted: string): string {
  const settled = [...nestingFeaturesOf(wanted), ...parseCpu(cpu).removed];
  return [cpu, ...Object.keys(NESTING).flatMap((feature) => (settled.includes(feature) ? [] : `-${feature}`))].join(
    ",",
  );
}

export function isHostCpu(cpu: string): boolean {
  return parseCpu(cpu).model === HOST_CPU;
}

/** Returns why the node cannot run a guest with this processor, as the rest of a sentence about the node. */
export function findLack(offered: Processor, guest: GuestProcessor): string | undefined {
  const { cpu, cpuVendor, cpuFeatures = [], addressBits = 0 } = guest;
  if (cpuVendor !== undefined && cpuVendor !== offered.vendor) {
    return `has a processor of ${offered.vendor}, not ${cpuVendor}`;
  }
  if (addressBits > (offered.addressBits ?? 0)) {
    return offered.addressBits === undefined
      ? "has not reported the width of its addresses (upgrade it, or restart its daemon)"
      : `has addresses of ${offered.addressBits} bits, and the guest needs ${addressBits}`;
  }
  const { model, added } = parseCpu(cpu);
  const missingForModel = model === HOST_CPU ? [] : findModel(offered, model)?.missing;
  if (missingForModel === undefined) return `does not know the processor model ${model}`;
  const lacking = [...added, ...cpuFeatures].filter((feature) => !offered.features.includes(feature));
  const missing = [...new Set([...missingForModel, ...lacking])];
  return missing.length === 0 ? undefined : `lacks ${listFeatures(missing)} for the processor ${model}`;
}

function listFeatures(features: readonly string[]): string {
  const named = features.slice(0, MAXIMUM_NAMED_FEATURES);
  return [...named, ...(named.length === MAXIMUM_NAMED_FEATURES ? ["…"] : [])].join(", ");
}

/** Returns the processor that a guest gets when it boots with `wanted`. The node must be able to run it. */
export function planBootProcessor(offered: Processor, wanted: string): GuestProcessor {
  const { model, added } = parseCpu(wanted);
  if (model !== HOST_CPU) {
    const name = findModel(offered, model)?.name ?? model;
    return { cpu: `${name}${wanted.slice(model.length)}`, cpuVendor: offered.vendor };
  }
  // The guest will not see them (`hideNesting`), so another node needs none of them to continue it.
  const hidden = Object.keys(NESTING).filter(
    (feature) => offered.features.includes(feature) && !added.includes(feature),
  );
  return processorOfGuest(offered, [HOST_CPU, ...hidden.map((feature) => `-${feature}`)].join(","));
}

/** Returns the processor that a running guest sees on this node. */
export function processorOfGuest(offered: Processor, cpu: string): GuestProcessor {
  const { model, removed } = parseCpu(cpu);
  if (model !== HOST_CPU) return { cpu, cpuVendor: offered.vendor };
  const cpuFeatures = offered.features.filter((feature) => !removed.includes(feature) && !goesWith(feature, removed));
  return { cpu, cpuVendor: offered.vendor, cpuFeatures };
}

function goesWith(feature: string, removed: readonly string[]): boolean {
  return Object.entries(NESTING).some(([parent, details]) => removed.includes(parent) && details.test(feature));
}

/** The processor with which a saved guest sees on this node exactly what it saw before. */
export function planContinuedCpu(offered: Processor, { cpu, cpuFeatures }: GuestProcessor): string {
  if (cpuFeatures === undefined) return cpu;
  const unseen = offered.features.filter((feature) => !cpuFeatures.includes(feature));
  const hidden = unseen.filter((feature) => !goesWith(feature, unseen));
  return [HOST_CPU, ...hidden.map((feature) => `-${feature}`)].join(",");
}

/**
 * The best processor of a node that the others can run too. Guests never move to another vendor, so such nodes do not
 * count. Undefined: they have no model in common.
 */
export function planCommonCpu(own: Processor, others: Iterable<Processor>): string | undefined {
  const all = [own, ...others].filter(({ vendor }) => vendor === own.vendor);
  const best = own.models.find(({ name }) => all.every((each) => findModel(each, name)?.missing.length === 0));
  const added = best?.extras.filter((feature) => all.every(({ features }) => features.includes(feature))) ?? [];
  return best && [best.name, ...added.map((feature) => `+${feature}`)].join(",");
}

/** A guest's clock runs by its host's counter if it is emulated. The kernel measures it again at every boot of the host. */
const TSC_TOLERANCE = 0.001;

/** @param savedKhz 0: unknown, like `offeredKhz` */
export function isOtherClock(savedKhz: number, offeredKhz: number): boolean {
  return savedKhz > 0 && offeredKhz > 0 && Math.abs(savedKhz / offeredKhz - 1) > TSC_TOLERANCE;
}
