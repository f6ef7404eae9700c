/** Deletes whatever the API lists. Then no record and no disk may be left. */
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { aboutVm, ask, listTrash, listVolumes, type Scene } from "../workload/operation.ts";
import { LOOK_MS } from "./settle.ts";

/** Each deletion can uncover the next one: a VM leaves its volume, which then goes to the trash. */
const ROUNDS = 20;
/** In this time, each node has looked for files that have no record. */
const SEARCH_MS = 65_000;

export async function deleteEverything(scene: Scene): Promise<void> {
  const { cluster, ledger } = scene;
  for (const disk of ledger.disks.values()) disk.isGivenUp = true;
  if (cluster.wasRecovered) await cluster.clock.delay(SEARCH_MS);
  for (let round = 1; round <= ROUNDS && findLeftovers(scene).length > 0; round++) {
    await deleteWhatIsListed(scene);
    await cluster.clock.delay(LOOK_MS * round);
  }
  const [left] = findLeftovers(scene);
  const id = /[0-9a-f-]{36}/.exec(left ?? "")?.[0] ?? "";
  if (left !== undefined) cluster.history.violate(`${left} is left after everything was deleted`, id);
}

function findLeftovers({ cluster }: Scene): readonly string[] {
  const view = cluster.view();
  const machines = cluster.machines.filter(({ power }) => power === "on");
  return [
    ...view.intents.keys().map((id) => `VM ${id}`),
    ...view.trashedVms.keys().map((id) => `the record of the deleted VM ${id}`),
    ...view.objects(volumeKind).map(({ metadata }) => `volume ${metadata.id}`),
    ...machines.flatMap(({ id, host }) => host.storedDisks().map(({ path }) => `${path} on ${id}`)),
    ...machines.flatMap(({ id }) =>
      [...view.assignmentsOf(id).keys()].map((vmId) => `the assignment of ${vmId} to ${id}`),
    ),
  ];
}

async function deleteWhatIsListed(scene: Scene): Promise<void> {
  const { cluster } = scene;
  for (const vm of cluster.view().vms().toArray()) {
    await ask(scene, VmService.method.deleteVm, aboutVm(vm, { purge: true, force: true }).request);
  }
  for (const { metadata } of listVolumes(scene))
    await ask(scene, volumeKind.methods.delete, { name: metadata.id, project: metadata.project });
  for (const { id: item, project } of listTrash(scene))
    await ask(scene, TrashService.method.purgeFromTrash, { item, project });
}
