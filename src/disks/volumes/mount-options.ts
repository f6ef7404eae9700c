/** Keeps `:ro`, `subpath` and several mounts of one volume from nodes that would ignore them. Pure. */
import { BlixardError } from "#base/errors.ts";
import { hasFeature, type UpgradePeer } from "#model/cluster/rolling-upgrade.ts";
import { hasMountOptions } from "#model/vm/vm-programs.ts";
import type { VmSpec } from "#model/vm/vm.ts";

type Mounting = Pick<VmSpec, "volumes" | "programs">;

interface NodeView {
  nodes(): readonly (UpgradePeer & { readonly id: string; readonly removed?: boolean | undefined })[];
}

/** A VM that has them already must still be able to stop. @throws BlixardError VERSION_UNSUPPORTED */
export function requireMountOptions(view: NodeView, before: Mounting | undefined, next: Mounting): void {
  if (!hasMountOptions(next) || (before !== undefined && hasMountOptions(before))) return;
  const old = view.nodes().find((node) => node.removed !== true && !hasFeature(node, "mountOptions"));
  if (old === undefined) return;
  throw new BlixardError(
    "VERSION_UNSUPPORTED",
    `node ${old.id} has an earlier release, which only mounts whole volumes, once and writable`,
    {
      field: "spec.volumes",
      hint: "Upgrade all nodes first.",
    },
  );
}
