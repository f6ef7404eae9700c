/** The way back of an apply loses nothing, spares what others have done since, and says when it is not complete. */
import assert from "node:assert/strict";
import { create } from "@bufbuild/protobuf";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { FileMountSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { applyIdOf } from "#model/applied.ts";
import { EMPTY } from "#runtime/simulated/simulated-host.ts";
import { importRequests } from "../workload/object-operations.ts";
import { OPERATOR } from "../world/cluster.ts";
import { runPrograms } from "../world/run-programs.ts";
import { filesIn, messagesOf, subjectsOf, table } from "./apply-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const ONE = { nodes: 1 };
const MINUTE_MS = 60_000;
const CRASHES = { command_line: "program=crashes" };
const DISK = 'disks = [{ name = "own", size = "1MiB", persistent = true }]\n';
const group = (name: string, values = {}): string => table("group", name, { canary: "0s", ...values });
const stopped = (name: string): string => `VM ${name} is only stopped, so that its disks keep their data.`;
const groupIn = (scene: Scene, name: string) => scene.cluster.view().object(groupKind, "default", name);

scenario("an undo spares updates, releases, counts and deletions that came later", ONE, async (scene) => {
  const { apply, applies, ended } = filesIn(scene);
  const file = (number: number) =>
    table("secret", "key", { value: `value ${number}` }) +
    ["db", "gone"].map((name) => table("vm", name, { vcpus: number })).join("") +
    ["nightly", "report"].map((name) => table("job", name, { on_demand: true, vcpus: number })).join("") +
    group("api", { count: number }) +
    group("web", { count: 1, vcpus: number });
  for (const number of [1, 2]) await apply(file(number), { restart: false });
  const [groups, jobs] = [scene.client(GroupService), scene.client(JobService)];
  await scene.vms.updateVm({ vm: "db", spec: { vcpus: 3 } });
  await scene.client(SecretService).deleteSecret({ name: "key" });
  await jobs.updateJob({ name: "nightly", spec: { vm: { vcpus: 3 } } });
  await jobs.runJob({ name: "report" });
  await groups.updateGroup({ name: "api", spec: { vm: { vcpus: 3 } } });
  await groups.scaleGroup({ name: "web", count: 2 });
  await scene.change("delete", "gone");
  const { done, notes } = await ended((await applies.undoApply({})).apply);
  assert.deepEqual(done, ["update job report", "update group web"]);
  assert.deepEqual(
    notes.map((note) => note.split(",")[0]),
    ["VM db stays as it is", "job nightly stays as it is", "group api stays as it is"],
  );
  assert.partialDeepStrictEqual(groupIn(scene, "web")?.spec, { count: 2, vm: { vcpus: 1 } });
});

scenario("a VM that one apply has changed, and its successor has pruned, returns with its data", ONE, async (scene) => {
  const { apply, begin, applies, ended } = filesIn(scene);
  await apply(table("vm", "db") + DISK + group("web"));
  const { id } = await scene.vm("db");
  await begin(table("vm", "db", { vcpus: 2 }) + DISK + group("web", { vcpus: 2 }), { restart: false });
  const { id: last } = await ended(await begin(group("web", { vcpus: 2 })));
  await assert.rejects(applies.undoApply({}), /has deleted VM db with data/);
  for (let crash = 0; crash < 3; crash++) await scene.settle(scene.endGuest((await scene.vmNames())[0] ?? "", "panic"));
  const { result, notes } = await ended((await applies.getApply({ id: last })).apply);
  assert.equal(result, "went back", notes.join(" "));
  await scene.expectVm("db", { id, state: "running", spec: { vcpus: 1 } });
  assert.notEqual(scene.foundOn("own"), EMPTY);
});

scenario("an apply whose author may no longer go back can be undone by somebody else", ONE, async (scene) => {
  const { apply, applies, ended } = filesIn(scene);
  await apply(group("web") + group("worker"));
  const text = group("web", { vcpus: 2 }) + group("worker", { vcpus: 2, after: "web" });
  const begun = await filesIn(scene, OPERATOR).begin(text);
  await scene.client(AccessService).createUser({ name: "ada", role: CallerRole.VIEWER });
  const { result, notes } = await ended(begun);
  assert.deepEqual([result, notes[0]], ["failed", "It has not gone back completely."]);
  assert.equal((await ended((await applies.undoApply({})).apply)).result, "succeeded");
  assert.deepEqual((await filesIn(scene).call("diff", group("web") + group("worker"))).changes, []);
});

scenario(
  "an apply has not gone back if the earlier version does not start, and an undo tries again",
  ONE,
  async (scene) => {
    runPrograms(scene.cluster);
    const { apply, begin, applies, ended, call } = filesIn(scene);
    const file = (vcpus: number, worker = {}) =>
      group("web", { vcpus, deadline: "60s" }) + group("worker", { ...worker, after: "web" });
    await apply(file(1));
    const begun = await begin(file(2, CRASHES));
    await scene.until("the worker's turn", async () =>
      (await scene.vmNames()).some((name) => name.startsWith("worker-v2")),
    );
    await scene.pass(5000);
    scene.quirks.silentGuests = true;
    const { result, notes } = await ended(begun);
    assert.deepEqual([result, notes[0]], ["failed", "It has not gone back completely."]);
    scene.quirks.silentGuests = false;
    assert.equal((await ended((await applies.undoApply({})).apply)).result, "succeeded");
    assert.deepEqual((await call("diff", file(1))).changes, []);
  },
);

scenario("a pruned image stays through a repeated apply, so that an undo can use it", ONE, async (scene) => {
  const { apply, begin, ended, applies } = filesIn(scene);
  const { appliedFrom } = await filesIn(scene).call("diff", group("web"));
  for (const name of ["old", "new"]) {
    const [request] = importRequests(name, "default");
    Object.assign(request?.message?.value ?? {}, { appliedFrom });
    await scene.client(ImageService).importImage(ReadableStream.from([request ?? {}]));
  }
  const file = (image: string) =>
    table("image", image) + table("secret", "key", { value: image }) + group("web", { image });
  await apply(file("old"), { prune: false });
  await apply(file("new"));
  assert.equal(await begin(file("new")), undefined);
  await scene.pass(6 * MINUTE_MS);
  const { result, done } = await ended((await applies.undoApply({})).apply);
  assert.deepEqual([result, done], ["succeeded", ["update secret key", "create image old", "update group web"]]);
});

/** Imports a version as the command of 0.2.0 does before its apply. Returns its digest. */
async function importForApply(scene: Scene, version: number, appliedFrom = "set shop"): Promise<string> {
  const [request] = importRequests("small", "default", version);
  Object.assign(request?.message?.value ?? {}, { appliedFrom });
  return (await scene.client(ImageService).importImage(ReadableStream.from([request ?? {}]))).image?.digest ?? "";
}

scenario("after a failed apply, a new VM gets the version of the image that has worked", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, begin, ended } = filesIn(scene);
  const first = scene.cluster.view().images.get("small")?.value.digest;
  const good = await importForApply(scene, 2);
  await apply(table("image", "small"));
  // The first command is killed after its import. Nothing uses the good version, and the leader has time to delete it.
  await importForApply(scene, 3);
  await importForApply(scene, 4);
  await scene.pass(2 * MINUTE_MS);
  const { result, done } = await ended(await begin(table("image", "small") + group("web", CRASHES)));
  assert.deepEqual(
    [result, done],
    ["went back", ["update image small", "create group web", "update image small", "delete group web"]],
  );
  const { id } = await scene.createVm("later", { image: "small" });
  assert.equal(scene.cluster.view().vm(id)?.intent.imageDigest, good);
  await scene.pass(2 * MINUTE_MS);
  assert.deepEqual(
    [...scene.cluster.view().earlierImages.values()].map(({ value }) => value.digest),
    [first],
    "only the version for the undo of the first apply takes space",
  );
});

scenario("what was staged for an apply that never comes takes no name, and is deleted", ONE, async (scene) => {
  const view = () => scene.cluster.view();
  const before = view().images.get("small")?.value.digest;
  for (const name of ["small", "other"]) {
    const [request] = importRequests(name, "default", 2);
    Object.assign(request?.message?.value ?? {}, { appliedFrom: "set shop", isStaged: true });
    await scene.client(ImageService).importImage(ReadableStream.from([request ?? {}]));
  }
  await scene.pass(2 * MINUTE_MS);
  assert.deepEqual([view().earlierImages.size, view().images.has("other")], [1, true]);
  await scene.pass(60 * MINUTE_MS);
  assert.deepEqual([view().earlierImages.size, view().images.has("other")], [0, false]);
  assert.equal(view().images.get("small")?.value.digest, before);
});

scenario("an undo spares a version of an image that was imported later", ONE, async (scene) => {
  const { apply, applies, ended } = filesIn(scene);
  await importForApply(scene, 2);
  await apply(table("image", "small") + group("web"));
  const later = await importForApply(scene, 3, "");
  const { done, notes } = await ended((await applies.undoApply({})).apply);
  assert.deepEqual(done, ["delete group web"]);
  assert.deepEqual(notes, ["image small stays as it is, because it has got another version since."]);
  assert.equal(scene.cluster.view().images.get("small")?.value.digest, later);
});

scenario("a new VM that fails its check does not keep the others from going back", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, begin, ended } = filesIn(scene);
  const vm = (name: string, values = {}) =>
    `${table("vm", name, { network: "shop", command_line: "program=good", ...values })}labels = { app = "web" }\n`;
  const common =
    table("network", "shop") + table("service", "web", { network: "shop", select: "app=web", port: 80, check: "tcp" });
  await apply(common + vm("first"));
  const second = vm("second", { command_line: "program=fails-check", after: "first" });
  const { result, notes } = await ended(await begin(common + vm("first", { vcpus: 2 }) + second));
  assert.deepEqual([result, notes, await scene.vmNames()], ["went back", [], ["first"]]);
  await scene.expectVm("first", { state: "running", spec: { vcpus: 1 } });
});

const VOLUMES = table("volume", "x", { size: "64MiB" }) + table("volume", "y", { size: "1MiB", copies: 2 });
const db = (values: object): string => VOLUMES + table("vm", "db", { image: "disk", ...values });
const PORT = { publish: ["8080:80"] };
const BAD = { vcpus: 2, memory: "512MiB", ...CRASHES };
const STOPS_FIRST = {
  "gives its port to another one": [db(PORT) + table("vm", "web"), db(BAD) + table("vm", "web", PORT)],
  "gets its volume at another path": [db({ volumes: ["x:/old"] }), db({ volumes: ["x:/new"], ...BAD })],
  "gets a volume with two copies": [db({ volumes: ["x"] }), db({ volumes: ["x", "y"], ...BAD })],
} as const;

for (const [change, [before, after]] of Object.entries(STOPS_FIRST)) {
  scenario(`a VM that stops first, because it ${change}, gets all its settings back`, async (scene) => {
    runPrograms(scene.cluster);
    const { apply, begin, ended, call } = filesIn(scene);
    await scene.importImage("disk");
    await apply(before);
    const { result, done, notes } = await ended(await begin(after));
    assert.ok(done.includes("stop vm db"), done.join());
    assert.equal(result, "went back", notes.join(" "));
    assert.deepEqual((await call("diff", before)).changes, []);
    await scene.expectVm("db", { state: "running", spec: { vcpus: 1 } });
  });
}

scenario("a first apply that fails keeps the network of its database", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { begin, ended } = filesIn(scene);
  const text = table("network", "shop") + table("vm", "db", { network: "shop" }) + DISK + group("web", CRASHES);
  const { result, notes } = await ended(await begin(text, { deleteDisks: false }));
  assert.deepEqual([result, notes], ["went back", ["network shop stays, because it is still in use.", stopped("db")]]);
});

scenario("a count for which there is no room takes the other parts back", ONE, async (scene) => {
  const { apply, begin, ended } = filesIn(scene);
  const file = (count: number) =>
    table("secret", "key", { value: `${count}` }) + group("web", { count, memory: "1GiB" });
  await apply(file(1));
  const { result, why } = await ended(await begin(file(20)));
  assert.deepEqual([result, groupIn(scene, "web")?.spec.count], ["went back", 1], why);
});

scenario("mounted files wait for a part whose turn comes after more than an hour", ONE, async (scene) => {
  const { applies, ended } = filesIn(scene);
  await scene.importImage("app");
  const value = { files: [{ role: ImageFileRole.FILES, sizeBytes: 4096n }] };
  const header = { case: "header", value } as const;
  const { image } = await scene.client(ImageService).importImage(ReadableStream.from([{ message: header }]));
  const messages = messagesOf(
    table("job", "import", { time_limit: "2h" }) + table("vm", "web", { image: "app", after: "import" }),
  );
  const web = messages[1].message.value.items.find(({ name }) => name === "web")?.content;
  const archive = { digest: image?.digest ?? "", sizeBytes: 4096n };
  const mount = create(FileMountSchema, { path: "/srv", entries: [{ kind: "folder", mode: 0o755 }], archive });
  if (web?.case === "vm") web.value.spec?.files.push(mount);
  const { apply } = await applies.apply(ReadableStream.from(messages));
  await scene.pass(62 * MINUTE_MS);
  await scene.endGuest((await scene.vmNames())[0] ?? "", "completed");
  const { result, why } = await ended(apply);
  assert.equal(result, "succeeded", why);
});

scenario("an apply that the leader cannot read ends, and the next one begins", ONE, async (scene) => {
  const { apply, begin, ended } = filesIn(scene);
  const begun = await begin(group("web"));
  const [machine] = scene.machines;
  machine?.killDaemon();
  const [key = ""] = await scene.storeKeysWith("/declared/");
  await scene.cluster.store.transact({ compare: [], success: [{ kind: "put", key, value: Buffer.from([255]) }] });
  machine?.start();
  const { result, why } = await ended(begun);
  assert.deepEqual([result, why.split(":")[0]], ["failed", "the leader cannot carry it out"]);
  await apply(group("web", { vcpus: 2 }));
});

/** The daemon dies right after each request of an apply, mostly before the apply has recorded it. Returns their IDs. */
function killAfterEachStep({ cluster, machines: [machine] }: Scene): ReadonlySet<string> {
  const seen = new Set<string>();
  cluster.observers.add({
    onStoreChanged() {
      const view = cluster.view();
      const ofObjects = allKinds.flatMap((kind) => [...view.objects(kind)].map(({ metadata }) => metadata.updated));
      const ofVms = [...view.vms()].flatMap(({ intent }) => (intent.owner ? [] : intent.operations));
      const ids = [...ofObjects, ...ofVms].map((change) => change?.operationId ?? "");
      const fresh = ids.filter((id) => applyIdOf(id) !== undefined && !seen.has(id));
      for (const id of fresh) seen.add(id);
      if (fresh.length === 0) return;
      cluster.scheduler.after(0, () => {
        if (machine?.daemon === undefined) return;
        machine.killDaemon();
        machine.start();
      });
    },
  });
  return seen;
}

scenario("an apply goes there and back with a new leader after each step", ONE, async (scene) => {
  runPrograms(scene.cluster);
  const { apply, applies, call } = filesIn(scene);
  const file = (db: string, vcpus: number, worker = {}) =>
    table("secret", "key", { value: db }) +
    table("volume", "data", { size: "1MiB" }) +
    `${table("vm", db, { volumes: ["data"] })}${DISK}` +
    `${table("vm", "app", { vcpus, after: db })}secrets = { KEY = "key" }\n` +
    table("job", "migrate", { on_demand: true, vcpus, command_line: "program=finishes", after: db }) +
    group("web", { vcpus, after: ["app", "migrate"] }) +
    group("worker", { ...worker, after: "web" });
  await scene.settle(apply(file("db", 1)));
  const { id } = await scene.vm("db");
  const steps = killAfterEachStep(scene);
  await scene.pass(30_000);
  const known = steps.size;
  // The answer is lost with the daemon.
  await applies.apply(ReadableStream.from(messagesOf(file("pg", 2, CRASHES)))).catch(() => undefined);
  const failed = () => [...scene.cluster.view().applies.values()].find(({ value }) => value.apply.failure)?.value.apply;
  await scene.until("its end", () => failed()?.endTime, { limitMs: 30 * MINUTE_MS });
  const { state, notes, jobRuns, failure } = failed() ?? assert.fail();
  assert.deepEqual(
    [state, notes, jobRuns],
    [ApplyState.WENT_BACK, [stopped("pg")], ["run 2 of job migrate succeeded"]],
  );
  assert.match(failure?.message ?? "", /^group worker/);
  assert.ok(steps.size - known >= 15, `${steps.size - known} steps`);
  await scene.expectVm("db", { id, state: "running", spec: { volumes: ["data"] } });
  assert.deepEqual(subjectsOf((await call("diff", file("db", 1))).changes), ["delete vm pg"]);
});
