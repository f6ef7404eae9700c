/** Finds the object that a request names, or throws an error. */
import { allKinds } from "#kinds/all-kinds.ts";
import { nameOf, type ObjectName } from "#kinds/kind.ts";
import { parseNodeId, parseVmReference } from "#model/names.ts";
import type { Node } from "#model/cluster/node.ts";
import { nodeNotFound, vmNotFound } from "#model/not-found.ts";
import type { Vm } from "#model/vm/vm.ts";
import { imageCandidates, type ImageManifest } from "#model/image/image.ts";
import type { ProjectObject } from "#model/project.ts";
import type { Versioned } from "../records/record-codec.ts";
import type { StoreView } from "./store-view.ts";

/** @throws BlixardError VM_NOT_FOUND, INVALID_ARGUMENT */
export function findVm(view: Pick<StoreView, "findVm">, reference: string, project: string): Vm {
  const vm = view.findVm(parseVmReference(reference), project);
  if (vm === undefined) throw vmNotFound(reference, project);
  return vm;
}

/** The image that a name means in a project: its own, otherwise a shared one. */
export function lookUpImage(
  view: Pick<StoreView, "images">,
  image: ProjectObject,
): Versioned<ImageManifest> | undefined {
  const [own, shared] = imageCandidates(image);
  return view.images.get(own) ?? view.images.get(shared);
}

/** Yields the VMs that use the image, and the objects that create VMs from it. */
export function* imageUsersOf(view: StoreView, qualifiedName: string): Generator<ObjectName> {
  for (const id of view.imageUsers(qualifiedName)) {
    const vm = view.intents.get(id)?.value;
    if (vm !== undefined) yield { kind: "vm", project: vm.project, name: vm.name };
    for (const kind of vm === undefined ? allKinds : []) {
      const object = view.objectById(kind, id);
      if (object !== undefined) yield nameOf(kind, object);
    }
  }
}

/** @throws BlixardError NODE_NOT_FOUND, INVALID_ARGUMENT */
export function findNode(view: Pick<StoreView, "node">, reference: string): Node {
  const id = parseNodeId(reference);
  const node = view.node(id);
  if (node === undefined) throw nodeNotFound(id);
  return node;
}
