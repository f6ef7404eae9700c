/** The workload: every method of the public API. A new method that changes something needs an entry in a group. */
import type { DescMethod } from "@bufbuild/protobuf";
import { apiServices } from "#api/api-services.ts";
import { rulesOf } from "#api/call/method-rules.ts";
import { ConnectionService } from "#gen/api/blixard/v1/connection_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { accessOperations } from "./access-operations.ts";
import { backupOperations } from "./backup-operations.ts";
import { guestOperations, nodeOperations } from "./cluster-operations.ts";
import { diskOperations } from "./disk-operations.ts";
import { objectOperations } from "./object-operations.ts";
import { type Operation, operation, pickAny, pickNode, pickProject, pickVm, type Scene } from "./operation.ts";
import { vmOperations } from "./vm-operations.ts";

export const publicMethods: readonly DescMethod[] = apiServices
  .filter(({ descriptor }) => descriptor.typeName.startsWith("blixard.v1."))
  .flatMap(({ descriptor }) => descriptor.methods);

const changes = {
  vms: vmOperations,
  disks: diskOperations,
  objects: objectOperations,
  backups: backupOperations,
  nodes: nodeOperations,
  guests: guestOperations,
  access: accessOperations,
};

/** The fields of a request that only reads follow from their names. */
function readOf(method: DescMethod): Operation {
  return operation(method, 0.2, (scene) => {
    const intent = pickVm(scene)?.intent;
    const project = intent?.project ?? pickProject(scene);
    const known = {
      vm: intent?.id,
      node: pickNode(scene),
      name: pickName(scene, method, project),
      project,
      host: "web",
      port: 80,
    };
    return { request: Object.fromEntries(Object.entries(known).filter(([name]) => name in method.input.field)) };
  });
}

function pickName({ cluster, random }: Scene, { parent }: DescMethod, project: string): string {
  const view = cluster.view();
  const kind = parent === ConnectionService ? networkKind : allKinds.find(({ service }) => service === parent);
  const names =
    kind === undefined
      ? view.images.values().map(({ value }) => value.name)
      : view
          .objects(kind)
          .filter(({ metadata }) => [project, ""].includes(metadata.project))
          .map(({ metadata }) => metadata.name);
  return pickAny(random, names) ?? "none";
}

const listed = new Set(Object.values(changes).flatMap((group) => group.map(({ method }) => method)));
const reads = publicMethods.filter((method) => !listed.has(method) && !rulesOf(method).audited).map(readOf);

export const operationGroups: Readonly<Record<string, readonly Operation[]>> = { ...changes, reads };
