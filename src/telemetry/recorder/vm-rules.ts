/**
 * Determines which spans concern a VM with a trace rule. Most spans contain the VM's ID. The span of an API call
 * contains the name or ID from the request, before it is looked up.
 */
import { DEFAULT_PROJECT, qualifiedName } from "#model/project.ts";

export interface VmTraceRule {
  readonly vmId: string;
  /** Qualified by its project. Undefined if only the ID identifies the VM (any more). */
  readonly vmName: string | undefined;
  /** Unix time in ms. */
  readonly expireTimeMs: number;
}

export interface VmRules {
  set(rules: readonly VmTraceRule[]): void;
  /** Returns whether an active rule applies to the VM in these span attributes. */
  matches(attributes: Readonly<Record<string, unknown>>): boolean;
}

const ID_LENGTH = 36;

/** @param now Unix time in ms */
export function createVmRules(now: () => number): VmRules {
  /** End time of the last rule about a VM, by ID and by name. These formats never overlap. */
  const endsByReference = new Map<unknown, number>();

  function referenceOf(attributes: Readonly<Record<string, unknown>>): string | undefined {
    const { "blixard.vm.name": name, "blixard.project.name": project = DEFAULT_PROJECT } = attributes;
    if (typeof name !== "string" || typeof project !== "string") return undefined;
    return name.length === ID_LENGTH && endsByReference.has(name) ? name : qualifiedName({ project, name });
  }

  return {
    set(rules) {
      endsByReference.clear();
      for (const { vmId, vmName, expireTimeMs } of rules) {
        for (const reference of vmName === undefined ? [vmId] : [vmId, vmName]) {
          endsByReference.set(reference, Math.max(expireTimeMs, endsByReference.get(reference) ?? 0));
        }
      }
    },
    matches(attributes) {
      if (endsByReference.size === 0) return false;
      const endMs = endsByReference.get(attributes["blixard.vm.id"] ?? referenceOf(attributes));
      return endMs !== undefined && now() < endMs;
    },
  };
}
