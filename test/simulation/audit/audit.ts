/**
 * The end of a run, when no fault is left. The cluster must settle. Then an operator lets a guest open every disk that
 * still exists, and finally deletes everything, after which no machine may keep a disk.
 */
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { hasArrived, volumesOf } from "#disks/rules/vm-volumes.ts";
import { jobKind } from "#kinds/declared/job/job.ts";
import { importRequests } from "../workload/object-operations.ts";
import { aboutVm, ask, IMAGES, PROJECTS, type Scene } from "../workload/operation.ts";
import { deleteEverything } from "./delete-everything.ts";
import { openEveryDisk, rescueData } from "./open-every-disk.ts";
import { LOOK_MS, settle, waitUntil } from "./settle.ts";

const QUIET_MS = 20_000;

export async function auditCluster(scene: Scene): Promise<void> {
  await repairNodes(scene);
  await removeObstacles(scene);
  if (scene.cluster.wasRecovered) await dropForgottenDisks(scene);
  await settle(scene, { quietMs: QUIET_MS });
  scene.records.checkAtRest();
  await deleteGroups(scene);
  await rescueData(scene);
  await openEveryDisk(scene);
  await deleteEverything(scene);
  await checkRemains(scene);
}

/** They would replace the VMs that the audit deletes. */
async function deleteGroups(scene: Scene): Promise<void> {
  const groups = scene.cluster.view().objects(groupKind).toArray();
  for (const { metadata } of groups)
    await ask(scene, groupKind.methods.delete, { name: metadata.name, project: metadata.project });
  if (groups.length > 0) await settle(scene);
}

async function checkRemains({ cluster, records }: Scene): Promise<void> {
  if ((await records.findRemains()).length > 0) await cluster.clock.delay(QUIET_MS);
  for (const left of await records.findRemains())
    cluster.history.violate(`${left} is left after everything was deleted`);
}

async function repairNodes(scene: Scene): Promise<void> {
  const { cluster } = scene;
  const isAlive = (id: string): boolean => cluster.view().node(id)?.alive === true;
  await waitUntil(scene, () => cluster.machines.every(({ id, power }) => isAlive(id) === (power === "on")));
  for (const { id: node, power } of cluster.machines) {
    if (power === "destroyed") await removeNode(scene, node);
    else if (cluster.view().node(node)?.cordoned === true) await ask(scene, NodeService.method.uncordonNode, { node });
  }
}

/** A server that was cut off until now refuses, as long as it still takes the node for alive. */
async function removeNode(scene: Scene, node: string): Promise<void> {
  const { clock, scheduler } = scene.cluster;
  const endMs = scheduler.nowMs + QUIET_MS;
  while (!(await ask(scene, NodeService.method.removeNode, { node, force: true })) && scheduler.nowMs < endMs)
    await clock.delay(LOOK_MS);
}

/** Quotas and missing images would refuse the audit's requests, and policies and schedules never stop. */
async function removeObstacles(scene: Scene): Promise<void> {
  const resetFields = ["maxVms", "maxVcpus", "maxDiskBytes"];
  for (const name of PROJECTS) await ask(scene, projectKind.methods.update, { name, resetFields });
  for (const { metadata } of scene.cluster.view().objects(backupPolicyKind).toArray())
    await ask(scene, backupPolicyKind.methods.delete, { name: metadata.name, project: metadata.project });
  for (const { metadata } of scene.cluster.view().objects(jobKind).toArray()) {
    const change = { spec: { onDemand: true }, resetFields: ["schedule"] };
    await ask(scene, jobKind.methods.update, { name: metadata.name, project: metadata.project, ...change });
  }
  const imports = PROJECTS.flatMap((project) => IMAGES.map((name) => importRequests(name, project)));
  await Promise.all(imports.map((requests) => ask(scene, ImageService.method.importImage, requests)));
}

/** The cluster never takes a disk from a guest for lack of a record. Its user has to restart that guest. */
async function dropForgottenDisks(scene: Scene): Promise<void> {
  const { cluster } = scene;
  for (const { vmId, disks } of cluster.machines.flatMap(({ host }) => [...host.guests.values()])) {
    const vm = cluster.view().vm(vmId);
    const known = vm === undefined ? [] : volumesOf(vm).filter(hasArrived);
    if (vm === undefined || disks.every(({ name }) => name === "root" || known.some((disk) => disk.name === name)))
      continue;
    await ask(scene, VmService.method.restartVm, aboutVm(vm, {}).request);
  }
}
