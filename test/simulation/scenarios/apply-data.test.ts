/** No program finds other data than it had, unless the user said so: in an apply, a prune, an undo and a rollback. */
import assert from "node:assert/strict";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { CONTAINER_WORKLOAD, WITH_PROGRAMS } from "#model/image/image.ts";
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import { importRequests } from "../workload/object-operations.ts";
import { allowNewRoot } from "../workload/permits.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn, table } from "./apply-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const ONE = { nodes: 1 };
const UNASKED = { deleteDisks: false, swapVolumes: false };
const CRASHES = { command_line: "program=crashes" };
const DISK = 'disks = [{ name = "own", size = "1MiB", persistent = true }]\n';

const volumes = (...names: readonly string[]): string =>
  names.map((name) => table("volume", name, { size: "64MiB" })).join("");
const mounting = (kind: string, mounts: readonly string[], values = {}): string =>
  table(kind, "db", { image: "app", volumes: mounts, ...(kind === "job" && { on_demand: true }), ...values });
const web = (values = {}): string => table("group", "web", { canary: "0s", ...values });

async function startFiles(scene: Scene) {
  runPrograms(scene.cluster);
  await scene.importImage("app");
  const files = filesIn(scene);
  const refusalOf = async (text: string, flags = {}): Promise<string> =>
    (await files.call("diff", text, { ...UNASKED, ...flags })).problems
      .map(({ message, hint }) => `${message}. ${hint}`)
      .join("\n");
  return { ...files, refusalOf };
}

const volumeNames = async (scene: Scene) =>
  (await scene.volumes.listVolumes({})).items.map(({ metadata }) => metadata?.name);

for (const kind of ["vm", "group", "job"]) {
  scenario(`a ${kind} finds other data only with consent that names the volume`, ONE, async (scene) => {
    const { apply, refusalOf } = await startFiles(scene);
    const file = (...mounts: readonly string[]): string => volumes("old", "new") + mounting(kind, mounts);
    await apply(file("old:/data"));
    for (const [mounts, message] of [
      [["new:/data"], "would get volume new in place of volume old at /data"],
      [["old:/other"], "would no longer have volume old at /data"],
      [["old:/data/db"], "would get volume old in place of the folder db of volume old at /data/db"],
      [["old:/data", "new:/data/db"], "would get volume new in place of the folder db of volume old at /data/db"],
      [["old:/data:subpath=db"], "would get the folder db of volume old in place of volume old at /data"],
      [[], "would no longer have volume old at /data"],
    ] as const) {
      const refusal = await refusalOf(file(...mounts), { leaveData: ["new"], swapVolumes: true });
      assert.ok(refusal.includes(message) && refusal.includes("add --leave-data old,"), refusal);
      assert.equal(await refusalOf(file(...mounts), { leaveData: ["old"] }), "");
    }
    assert.equal(await refusalOf(file("old:/data", "new:/logs")), "");
    const ofOtherKind = volumes("old", "new") + mounting(kind === "vm" ? "group" : "vm", ["new:/data"]);
    assert.match(await refusalOf(ofOtherKind), /db would get volume new in place of volume old/);
  });
}

scenario("a guest gets other options for its volume, and more mounts of it, and back", ONE, async (scene) => {
  const { apply } = await startFiles(scene);
  for (const mounts of [["/data"], ["/data:ro"], ["/data:ro", "/logs:subpath=logs"], ["/data:ro"]]) {
    const texts = mounts.map((mount) => `old:${mount}`);
    await apply(volumes("old") + mounting("vm", texts), { leaveData: ["old"] });
    const { vm } = await scene.vms.getVm({ vm: "db" });
    assert.deepEqual(
      vm?.volumes.map(({ state, path, mounts: all }) => [state, all || path]),
      [["attached", mounts.join(" ")]],
    );
  }
});

scenario("a further program keeps its data, also if its VM keeps both volumes", ONE, async (scene) => {
  const { apply, refusalOf } = await startFiles(scene);
  const file = (mount: string): string =>
    `${volumes("a", "b")}${mounting("vm", ["a:/a", "b:/b"])}programs.worker = { volumes = ["${mount}"] }\n`;
  await apply(file("a:/db"));
  assert.match(await refusalOf(file("b:/db")), /^program worker of VM db would get volume b in place of volume a/);
});

scenario("a further program moves to a VM of its own, and takes its volume along", ONE, async (scene) => {
  const { apply } = await startFiles(scene);
  await apply(`${volumes("a", "b")}${mounting("vm", ["a:/a", "b:/b"])}programs.worker = { volumes = ["b:/db"] }\n`);
  const worker = table("vm", "worker", { image: "app", volumes: ["b:/db"] });
  await apply(volumes("a", "b") + worker + mounting("vm", ["a:/a", "c:/c"]) + volumes("c"), { leaveData: ["b"] });
  await scene.expectVm("worker", { state: "running", spec: { volumes: ["b:/db"] } });
  assert.notEqual(scene.foundOn("b"), EMPTY);
});

scenario("a prune keeps a volume with data, and deletes only those that the user names", ONE, async (scene) => {
  const { apply, call } = await startFiles(scene);
  const file = volumes("a", "b", "unused") + mounting("vm", ["a:/a", "b:/b"]) + web();
  await apply(file);
  assert.deepEqual(await apply(web(), UNASKED), ["delete vm db", "delete volume unused"]);
  assert.match((await call("diff", web(), UNASKED)).warnings.join(), /volume a, volume b .* stay with their data/);
  assert.deepEqual(await apply(web(), { deleteData: ["b"] }), ["delete volume b"]);

  const [trashed] = (await scene.client(TrashService).listTrash({})).items.filter(({ name }) => name === "b");
  const { warnings } = await call("diff", file);
  assert.match(warnings.join(), new RegExp(`^Volume b is new. .* in the trash until .* trash restore ${trashed?.id} `));
  await apply(file, UNASKED);
  assert.notEqual(scene.foundOn("a"), EMPTY);
});

scenario("the flag without names covers no volume that gets data after the plan", ONE, async (scene) => {
  const { apply, begin, ended } = await startFiles(scene);
  await apply(volumes("full", "later") + mounting("vm", ["full:/data"]));
  await scene.createVm("guest");
  const begun = await begin(table("job", "wait"));
  await scene.settle(scene.vms.updateVm({ vm: "guest", spec: { volumes: ["later"] } }));
  await scene.settle(scene.vms.updateVm({ vm: "guest", removedVolumes: ["later"] }));
  await scene.endGuest((await scene.vmNames()).find((name) => name.startsWith("wait")) ?? "", "completed");
  assert.equal((await ended(begun)).result, "succeeded");
  assert.deepEqual(await volumeNames(scene), ["later"]);
});

scenario("a rollback deletes no disk, whatever the user has accepted for the apply", ONE, async (scene) => {
  const { apply, begin, ended } = await startFiles(scene);
  await apply(volumes("unused") + web());
  const { result, notes } = await ended(await begin(table("vm", "db") + DISK + web({ ...CRASHES, after: "db" })));
  assert.deepEqual([result, notes], ["went back", ["VM db is only stopped, so that its disks keep their data."]]);
  await scene.expectVm("db", { state: "stopped" });
});

scenario("a rollback does not replace a root disk that has served", ONE, async (scene) => {
  const { apply, begin, ended } = await startFiles(scene);
  await scene.importImage("disk");
  await apply(table("vm", "db", { image: "disk" }) + web());
  allowNewRoot(scene.ledger.ownDisksOf((await scene.vm("db")).id));
  const file = table("vm", "db", { image: "app" }) + web({ ...CRASHES, after: "db" });
  const { result, notes } = await ended(await begin(file, { replaceRootDisk: true }));
  assert.equal(result, "failed");
  assert.match(notes.join(), /VM db cannot go back: .* --replace-root-disk/);
  await scene.expectVm("db", { state: "running", spec: { image: "app" } });
});

scenario("after a swap, neither a rollback nor an undo returns to the earlier volume unasked", ONE, async (scene) => {
  const { apply, begin, ended, applies } = await startFiles(scene);
  await apply(volumes("old") + mounting("vm", ["old:/data"]) + web());
  const file = volumes("old", "new") + mounting("vm", ["new:/data"]) + web({ ...CRASHES, after: "db" });
  const { result, notes, done } = await ended(await begin(file));
  assert.deepEqual([result, done.at(-1)], ["failed", "update group web"]);
  assert.match(notes.join(), /VM db cannot go back: .* volume old in place of volume new .* undo --leave-data new`/);
  await scene.expectVm("db", { state: "running", spec: { volumes: ["new:/data"] } });

  await assert.rejects(applies.undoApply({}), { code: "DISK_WOULD_BE_LOST", hint: /--leave-data new/ });
  const { plan } = await applies.undoApply({ dryRun: true });
  assert.deepEqual(plan?.changes[0]?.leftData, ["new"]);
  const undone = await ended((await applies.undoApply({ leaveData: ["new"] })).apply);
  assert.match(undone.notes.join(), /VM db gets volume old in place of volume new at \/data/);
  await scene.expectVm("db", { state: "running", spec: { volumes: ["old:/data"] } });
  assert.deepEqual(await volumeNames(scene), ["new", "old"]);
});

scenario("a bad version that has added a volume goes back, and the volume stays", ONE, async (scene) => {
  const { apply, begin, ended } = await startFiles(scene);
  await apply(volumes("a") + mounting("vm", ["a:/a"]));
  const { result, notes } = await ended(await begin(volumes("a", "b") + mounting("vm", ["a:/a", "b:/b"], CRASHES)));
  assert.equal(result, "went back");
  assert.match(notes.join(), /On the way back, VM db no longer has volume b at \/b/);
  assert.deepEqual(await volumeNames(scene), ["a", "b"]);
});

scenario("a VOLUME of an image is data: on a root disk, and in a group", ONE, async (scene) => {
  const { apply, refusalOf, call } = await startFiles(scene);
  const [request] = importRequests("app", "default");
  Object.assign(request?.message?.value ?? {}, {
    name: "redis",
    commandLine: `${CONTAINER_WORKLOAD} ${WITH_PROGRAMS} declares=/data,/tmp`,
  });
  await scene.client(ImageService).importImage(ReadableStream.from([request ?? {}]));
  const redis = (kind: string, values = {}): string => volumes("a") + table(kind, "db", { image: "redis", ...values });
  assert.match(await refusalOf(redis("group")), /keeps data in \/data, which each member .* tmpfs = \["\/data"\]/);
  for (const values of [{ tmpfs: ["/data"] }, { volumes: ["a:/data"] }])
    assert.equal(await refusalOf(redis("group", values)), "");

  await apply(redis("vm", { volumes: ["a:/logs"] }));
  assert.match(await refusalOf(volumes("a")), /VM db with its persistent disks: root.* --delete-data db/);
  await apply(redis("vm", { volumes: ["a:/data"] }));
  assert.deepEqual((await call("diff", volumes("a"), UNASKED)).changes[0]?.lostDisks, []);
});
