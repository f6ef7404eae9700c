/** Tracks which projects exist, and to which one an object belongs. */
import { allKinds } from "#kinds/all-kinds.ts";
import { projectKind } from "#kinds/declared/project.ts";
import type { Node } from "#model/cluster/node.ts";
import type { StoreView } from "./store-view.ts";

const ID_LENGTH = 36;

/** An entry is valid until a node changes. */
const nodesByAddress = new WeakMap<readonly Node[], ReadonlyMap<string, string>>();

export function projectDirectoryOf(view: StoreView) {
  return {
    has: (project: string): boolean => view.object(projectKind, project, project) !== undefined,
    nodeAt: (address: string): string | undefined =>
      nodesByAddress.getOrInsertComputed(view.nodes(), indexAddresses).get(address),
    projectOfId(id: string): string | undefined {
      if (id.length !== ID_LENGTH) return undefined;
      const known = view.intents.get(id)?.value ?? view.traceRules.get(id);
      const object = allKinds.map((kind) => view.objectById(kind, id)).find((each) => each !== undefined);
      return (
        known?.project ??
        object?.metadata.project ??
        view.orphans().find(({ vmId }) => vmId === id)?.orphan?.description?.project
      );
    },
  };
}

function indexAddresses(nodes: readonly Node[]): ReadonlyMap<string, string> {
  return new Map(
    nodes.flatMap(({ id, addresses, apiAddress, peerUrl, metrics }) => {
      // `addresses` has only IPv4.
      const inBrackets = [apiAddress, peerUrl, metrics?.address].flatMap(
        (text) => /\[(.+)\]/.exec(text ?? "")?.[1] ?? [],
      );
      return [...addresses, ...inBrackets].map((address) => [address, id] as const);
    }),
  );
}
