/** Tracks which projects exist, and to which one an object belongs. */
import { isMessage } from "@bufbuild/protobuf";
import { GroupSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { assignedOf } from "#kinds/declared/group/versions.ts";
import { projectKind } from "#kinds/declared/project.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { vmOf } from "#kinds/vm-settings.ts";
import type { ValueSources } from "#model/applied.ts";
import type { Node } from "#model/cluster/node.ts";
import type { StoreView } from "./store-view.ts";

const ID_LENGTH = 36;

/** An entry is valid until a node changes. */
const nodesByAddress = new WeakMap<readonly Node[], ReadonlyMap<string, string>>();

/** Answers lack these, but they say which parts of a command must be hidden. */
export interface PrivateValues {
  readVariables(): readonly string[];
  readonly sources: ValueSources | undefined;
}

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
    privateValuesOf: (id: string): PrivateValues | undefined => findPrivateValues(view, id),
  };
}

function findPrivateValues(view: StoreView, id: string): PrivateValues | undefined {
  const intent = view.intents.get(id)?.value;
  const ofVm = () => [...(intent?.spec.environment ?? []), ...(intent?.pending?.spec.environment ?? [])];
  if (intent !== undefined && intent.owner === undefined) return { readVariables: ofVm, sources: intent.valueSources };
  // An apply writes only the group or the job, so its members have no sources of their own.
  const ownerId = intent?.owner?.id ?? id;
  const owner = allKinds.map((kind) => kind.vm && view.objectById(kind, ownerId)).find((each) => each !== undefined);
  if (owner === undefined) return undefined;
  return {
    readVariables: intent === undefined ? () => variablesOf(owner) : ofVm,
    sources: owner.metadata.valueSources,
  };
}

/** An earlier version may have an earlier password in its command. */
function variablesOf(owner: ObjectOf): readonly string[] {
  const pinned = isMessage(owner, GroupSchema) ? assignedOf(owner).versions : [];
  return [...new Set([owner.spec, ...pinned].flatMap((each) => vmOf(each)?.environment ?? []))];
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
