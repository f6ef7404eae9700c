/** The images of the VMs that start on another node when theirs is lost, or that a new member replaces. */
import type { VmIntent } from "#model/vm/vm.ts";
import { allImagesOfVm } from "#model/image/image.ts";

export interface SpareImage {
  /** The name is qualified. */
  readonly name: string;
  readonly digest: string;
  /** Only a node that meets these can get the VMs. */
  readonly constraints: readonly string[];
  readonly vmCount: number;
}

export function createSpareImageIndex() {
  const images = new Map<string, SpareImage>();

  function count(intent: VmIntent | undefined, amount: 1 | -1): void {
    if (intent === undefined || !mayStartAnywhere(intent)) return;
    for (const version of allImagesOfVm(intent)) {
      const image = { ...version, constraints: intent.spec.constraints };
      const key = JSON.stringify(image);
      const vmCount = (images.get(key)?.vmCount ?? 0) + amount;
      if (vmCount === 0) images.delete(key);
      else images.set(key, { ...image, vmCount });
    }
  }

  return {
    list: (): Iterable<SpareImage> => images.values(),
    replace(before: VmIntent | undefined, after: VmIntent | undefined): void {
      count(before, -1);
      count(after, 1);
    },
  };
}

/** A VM with disks goes only to the node of its copy, which has its image. */
function mayStartAnywhere({ spec, owner, desiredState }: VmIntent): boolean {
  if (desiredState !== "running" || spec.diskCopies > 1 || spec.volumes.length > 0) return false;
  return owner === undefined ? spec.onNodeLoss !== "hold" : owner.kind === "group";
}
