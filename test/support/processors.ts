/** Processors of nodes, with a few of the models and features that QEMU 7.2 has. */
import type { Processor } from "#model/cluster/processor.ts";

const basics = ["lm", "sse4.2", "pdpe1gb", "ibpb"];
const modelFeatures: Readonly<Record<string, readonly string[]>> = {
  "EPYC-Milan-v1": ["avx2", "clwb", "pku", "invpcid"],
  "EPYC-Rome-v2": ["avx2", "clwb"],
  "EPYC-v2": ["avx2"],
  "Nehalem-v1": [],
};

export function processorWith(more: readonly string[], vendor = "AuthenticAMD"): Processor {
  const features = [...basics, ...more].toSorted();
  const models = Object.entries(modelFeatures).map(([name, needed]) => ({
    name,
    aliases: [name.replace(/-v\d$/, "")],
    missing: needed.filter((feature) => !features.includes(feature)),
    extras: ["ibpb", "amd-ssbd", "pdpe1gb"].filter((feature) => features.includes(feature)),
  }));
  return { vendor, features, models, addressBits: 48 };
}

export const naples = processorWith(["avx2", "svm", "npt"]);
export const rome = processorWith(["avx2", "clwb", "amd-ssbd", "svm", "npt"]);
export const milan = processorWith(["avx2", "clwb", "pku", "invpcid", "amd-ssbd", "svm", "npt", "vgif"]);
export const intel = processorWith(["vmx", "vmx-ept"], "GenuineIntel");
