/** Groups and jobs when something that they need is gone, or is about to go. */
import assert from "node:assert/strict";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { parseSealed } from "#store/secret/sealed-record.ts";
import { importRequests } from "../workload/object-operations.ts";
import { adoptOrphan, listOrphans, saveStore } from "./recovery.ts";
import { startWeb } from "./release-steps.ts";
import { scenario } from "./scene.ts";

const ONE = { nodes: 1 };
const vm = { image: "silent", secrets: { PASSWORD: "password" } };
const password = { name: "password", spec: { value: "example" } };

scenario("a version whose image or secret does not exist is refused, and nothing changes", ONE, async (scene) => {
  const web = await startWeb(scene, { count: 1 });
  await assert.rejects(web.update({ vm: { image: vm.image } }), { code: "IMAGE_NOT_FOUND", message: /silent/ });
  await assert.rejects(web.update({ vm: { secrets: vm.secrets } }), { code: "OBJECT_NOT_FOUND", message: /password/ });
  assert.equal(web.assigned.versions.length, 1);
  await web.untilOnly(1);
});

for (const [kind, name, part] of [
  ["image", vm.image, "record"],
  ["secret", password.name, "record"],
  ["secret", password.name, "value"],
] as const) {
  scenario(`a release that loses its ${kind}'s ${part} says so, and the old version serves`, ONE, async (scene) => {
    const web = await startWeb(scene, { count: 1, surge: 0 });
    await scene.importImage(vm.image);
    await scene.client(SecretService).createSecret(password);
    const [key = ""] = await scene.storeKeysWith(`/${name}`);
    await scene.nodes.cordonNode({ node: "node-1" });
    await scene.settle(web.update({ vm }));
    await assert.rejects(scene.client(ImageService).deleteImage({ name: vm.image }), { code: "IMAGE_IN_USE" });
    await assert.rejects(scene.client(SecretService).deleteSecret({ name: password.name }), { code: "OBJECT_IN_USE" });
    // No request can do this. A recovery without the cluster's key leaves only the public part of a secret.
    const { store } = scene.cluster;
    const [record = assert.fail()] = (await store.range(key)).entries;
    const value = part === "value" ? parseSealed(record)?.publicPart : undefined;
    await store.transact({ compare: [], success: [value ? { kind: "put", key, value } : { kind: "delete", key }] });
    await web.expectFailure(`${kind}_missing`, new RegExp(`^${kind} ${name} .*version 2`));
    assert.deepEqual([web.fewestServing, web.reachOf(2)], [1, 0]);
    assert.partialDeepStrictEqual((await web.groups.getGroup({ name: "web" })).status?.members, [{ problem: "" }]);
  });
}

scenario("a project can be deleted only after its group, its job and its secret", ONE, async (scene) => {
  const project = "blog";
  const [projects, images] = [scene.client(ProjectService), scene.client(ImageService)];
  const [groups, jobs, secrets] = [scene.client(GroupService), scene.client(JobService), scene.client(SecretService)];
  const deleteProject = () => projects.deleteProject({ name: project });
  const spec = { vm: { ...vm, image: "small" } };
  await projects.createProject({ name: project });
  await images.importImage(ReadableStream.from(importRequests("small", project)));
  await secrets.createSecret({ ...password, project });
  await groups.createGroup({ name: "web", project, spec });
  await scene.settle(jobs.createJob({ name: "report", project, spec }));
  assert.equal(scene.boots, 2);
  await assert.rejects(deleteProject(), /group/);
  await scene.settle(groups.deleteGroup({ name: "web", project }));
  await assert.rejects(deleteProject(), /job/);
  await scene.settle(jobs.deleteJob({ name: "report", project }));
  await images.deleteImage({ name: "small", project });
  await assert.rejects(deleteProject(), /secret/);
  await secrets.deleteSecret({ name: password.name, project });
  await scene.settle(deleteProject());
  assert.deepEqual([scene.machine("node-1").host.guests.size, await scene.storeKeysWith(`/${project}/`)], [0, []]);
});

scenario(
  "after a recovery from before a release, its members are listed orphans outside the service",
  ONE,
  async (scene) => {
    const machine = scene.machine("node-1");
    const web = await startWeb(scene, { count: 1, canary: {} });
    const recover = await saveStore(scene);
    await web.release("good");
    await web.untilOnly(2);
    const { name } = web.member(2);
    await recover();
    machine.start();
    await scene.pass(80_000);
    await web.untilOnly(1);
    assert.deepEqual(await listOrphans(scene), [{ name, nodeId: machine.id, isRunning: true }]);
    const countServing = async () =>
      (await scene.client(ServiceService).getService({ name: "web" })).status?.servingCount;
    assert.equal(await countServing(), 1);
    await scene.settle(adoptOrphan(scene, name));
    assert.equal(await countServing(), 1, "no release would ever replace it");
    await scene.purge(name);
    assert.deepEqual(
      [...machine.host.guests.keys()],
      web.members(1).map(({ intent }) => intent.id),
    );
    await web.release("good");
    await web.untilOnly(2);
  },
);
