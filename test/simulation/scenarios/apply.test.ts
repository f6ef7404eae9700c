/** An apply leads from any valid file to any other. The checkers of the scene see whether a volume loses a write. */
import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { filesIn, subjectsOf, table } from "./apply-steps.ts";
import { play, scenario } from "./scene.ts";

const NETWORK = table("network", "shop");
const service = (name: string, values: object) =>
  table("service", name, { network: "shop", select: "app=web", port: 80, ...values });
const volume = (name: string, copies = 1) => table("volume", name, { size: "1MiB", copies });
const quota = (values: Record<string, unknown>) => table("project", "default", values);

/** Each of the values goes to one of the first objects, or to none. */
const dealt = <T>(values: readonly T[], places: number) =>
  fc.shuffledSubarray([...values, ...Array.from({ length: places - values.length }, () => undefined)], {
    minLength: places,
  });
const anyVm = fc.record({
  vcpus: fc.constantFrom(1, 2),
  mebibytes: fc.constantFrom(64, 128),
  stopped: fc.constantFrom(false, false, false, true),
});

/** The files draw on few names and values, and their quotas may leave nothing free. So most pairs compete for something. */
const anyFile = fc
  .record({
    vms: fc.shuffledSubarray(["a", "b", "c", "d"], { minLength: 1, maxLength: 3 }),
    services: fc.shuffledSubarray(["a", "b", "s"], { maxLength: 2 }),
    settings: fc.tuple(anyVm, anyVm, anyVm),
    network: fc.constantFrom("shop", "shop", "store"),
    ports: dealt([8080, 8081, 8082], 5),
    floating: dealt(["192.168.7.1", "192.168.7.2"], 3),
    volumes: dealt(["x", "y"], 3),
    extra: fc.subarray(["z"]),
    isTight: fc.boolean(),
  })
  .map(({ vms, services, settings, network, ports, floating, volumes, extra, isTight }) => {
    const sum = (key: "vcpus" | "mebibytes") =>
      settings.slice(0, vms.length).reduce((total, each) => total + each[key], 0);
    return [
      quota(isTight ? { max_vms: vms.length, max_vcpus: sum("vcpus"), max_memory: `${sum("mebibytes")}MiB` } : {}),
      table("network", network, { range: "10.9.0.0/29" }),
      table("rule", "all", { network }),
      volume("x"),
      volume("y"),
      ...extra.map((name) => volume(name)),
      ...services.map((name, n) => service(name, { network, publish: ports[3 + n]?.toString(), address: floating[n] })),
      ...vms.map((name, n) => {
        const { mebibytes, ...others } = settings[n] ?? settings[0];
        const connection = ports[n] === undefined ? { network } : { publish: [`${ports[n]}:80`] };
        const attached = volumes[n] === undefined ? extra : [volumes[n]];
        return table("vm", name, { ...others, ...connection, memory: `${mebibytes}MiB`, volumes: attached });
      }),
    ].join("");
  });

test("any valid file can follow any other, as its diff says, also after an interruption", async () => {
  const anyApply = fc.record({
    text: anyFile,
    interruptionMs: fc.option(fc.nat(150), { freq: 2 }),
  });
  const property = fc.asyncProperty(fc.array(anyApply, { minLength: 4, maxLength: 4 }), (applies) =>
    play({ nodes: 2 }, async (scene) => {
      const { call, apply } = filesIn(scene);
      const lasting = (subjects: readonly string[]) =>
        subjects.filter((text) => /^(create|delete) /.test(text)).toSorted();
      for (const { text, interruptionMs } of applies) {
        const planned = await call("diff", text);
        assert.deepEqual(planned.problems, []);
        if (interruptionMs !== null) {
          const user = new AbortController();
          scene.cluster.scheduler.after(interruptionMs, () => user.abort());
          await call("apply", text, {}, user.signal).catch(() => assert.ok(user.signal.aborted));
          await scene.pass(300);
        }
        const done = await apply(text);
        if (interruptionMs === null) assert.deepEqual(lasting(done), lasting(subjectsOf(planned.changes)));
        const { changes, problems } = await call("diff", text);
        assert.deepEqual([...subjectsOf(changes), ...problems], []);
        for (const { intent, status } of scene.cluster.view().vms()) assert.equal(status.state, intent.desiredState);
      }
    }),
  );
  await fc.assert(property, { numRuns: 8, endOnFailure: true });
});

scenario("a VM is pruned after another one whose port a service takes", async (scene) => {
  const { apply, call } = filesIn(scene);
  await apply(NETWORK + table("vm", "one", { publish: ["8080:80"] }) + table("vm", "two"));
  const text = NETWORK + service("web", { publish: "8080" });
  await apply(text);
  assert.deepEqual(subjectsOf((await call("diff", text)).changes), []);
});

scenario("a renamed VM gets the volume with its data, and other VMs are pruned last", async (scene) => {
  const { apply } = filesIn(scene);
  await scene.settle(apply(volume("data") + table("vm", "db", { volumes: ["data"] }) + table("vm", "cache")));
  const done = await apply(volume("data", 2) + table("vm", "pg", { volumes: ["data"] }) + table("vm", "web"));
  assert.deepEqual(done, ["create vm web", "delete vm db", "update volume data", "create vm pg", "delete vm cache"]);
  assert.ok((scene.foundOn("data") ?? 0) > 0);
});

scenario(
  "a renamed service keeps its port until the pruning, and its successor has its name at once",
  async (scene) => {
    const { apply } = filesIn(scene);
    await apply(NETWORK + service("old", { publish: "8080" }));
    const text = NETWORK + service("new", { publish: "8080" }) + table("vm", "web");
    assert.deepEqual(await apply(text), [
      "create vm web",
      "create service new",
      "delete service old",
      "update service new",
    ]);
  },
);

for (const copies of [1, 2]) {
  scenario(`running VMs swap volumes with ${copies} copies`, async (scene) => {
    const { apply } = filesIn(scene);
    const vm = (name: string, attached: string) => table("vm", name, { volumes: [attached], on_node_loss: "hold" });
    const file = (one: string, other: string) =>
      volume("x", copies) + volume("y", copies) + vm("a", one) + vm("b", other);
    await scene.settle(apply(file("x", "y")));
    await apply(file("y", "x"));
    await scene.expectVm("a", { state: "running", volumesSettled: true, spec: { volumes: ["y"] } });
    if (copies === 1) assert.equal(scene.boots, 2);
  });
}

scenario("a VM keeps the data of a volume that gets another number of copies, and is stopped for it", async (scene) => {
  const { apply, call } = filesIn(scene);
  const file = (copies: number) => volume("data", copies) + table("vm", "db", { volumes: ["data"] });
  await scene.settle(apply(file(1)));
  for (const copies of [2, 1]) {
    const earlier = scene.foundOn("data") ?? 0;
    assert.match((await call("apply", file(copies), { restart: false })).problems[0]?.hint ?? "", /--restart/);
    const done = await scene.settle(apply(file(copies)));
    assert.deepEqual(done, ["stop vm db", "release vm db", "update volume data", "update vm db"]);
    assert.equal((await scene.vm("db")).diskCopy?.state, copies === 2 ? "complete" : "ended");
    assert.ok((scene.foundOn("data") ?? 0) > earlier);
  }
});

scenario("a VM with one copy is stopped to get a volume with two", async (scene) => {
  const { apply } = filesIn(scene);
  const file = (...volumes: readonly string[]) => volume("x") + volume("y", 2) + table("vm", "db", { volumes });
  await apply(file("x"));
  assert.deepEqual(await apply(file("x", "y")), ["stop vm db", "update vm db"]);
  await scene.expectVm("db", { state: "running", volumesSettled: true });
});

scenario("a volume goes back to one copy while the node of its second one is down", { nodes: 2 }, async (scene) => {
  const { apply } = filesIn(scene);
  const file = (name: string, copies: number) => volume("data", copies) + table("vm", name, { volumes: ["data"] });
  await scene.settle(apply(file("db", 2)));
  scene.otherThan(await scene.machineOf("db")).powerOff();
  await scene.pass(60_000);
  await apply(file("pg", 1));
  assert.ok((scene.foundOn("data") ?? 0) > 0);
});

scenario("a quota costs as few VMs as possible before their time, and first those without data", async (scene) => {
  const { apply } = filesIn(scene);
  const db = `${table("vm", "db")}disks = [{ name = "own", size = "1MiB", persistent = true }]\n`;
  await apply(quota({ max_vms: 3 }) + db + table("vm", "old"));
  const done = await apply(quota({ max_vms: 3 }) + table("vm", "web-1") + table("vm", "web-2"));
  assert.deepEqual(done, ["create vm web-1", "delete vm old", "create vm web-2", "delete vm db"]);
});

scenario("a VM gets the place of a pruned one on a full node", { nodes: 1 }, async (scene) => {
  const { apply } = filesIn(scene);
  const memory = `${((scene.cluster.view().nodes()[0]?.capacity.memoryBytes ?? 0) / 2 ** 20) * 0.75}MiB`;
  await apply(table("vm", "old", { memory }) + table("vm", "small"));
  assert.deepEqual(await apply(table("vm", "new", { memory }) + table("vm", "small")), [
    "create vm new",
    "delete vm old",
  ]);
  assert.deepEqual(await apply(table("vm", "small", { memory })), ["delete vm new", "update vm small"]);
});

scenario("no guest is stopped or cut off without --restart, and a suspended one keeps what it has", async (scene) => {
  const { apply, call } = filesIn(scene);
  const file = (network: string, publisher: string) =>
    table("network", network) +
    service("web", { network }) +
    table("vm", "web", { network }) +
    ["a", "b"].map((name) => table("vm", name, { publish: name === publisher ? ["8080:80"] : undefined })).join("");
  await apply(file("shop", "a"));
  async function refusal(text: string, restart: boolean): Promise<string> {
    const { problems, changes } = await call("apply", text, { restart });
    assert.deepEqual(changes, []);
    return problems.map(({ message, hint }) => `${message}. ${hint}`).join();
  }
  assert.match(
    await refusal(file("shop", "b"), false),
    /VM b needs the port 8080\/tcp, so VM a has to stop.*--restart/,
  );
  assert.match(await refusal(file("store", "a"), false), /service web leaves network shop.*--restart/);
  await scene.change("suspend", "a");
  assert.match(await refusal(file("shop", "b"), true), /VM a gives nothing up while it is suspended/);
});

scenario("a VM that is stopped by the same file leaves its renamed network", async (scene) => {
  const { apply } = filesIn(scene);
  await apply(NETWORK + table("vm", "web", { network: "shop" }));
  const done = await apply(table("network", "store") + table("vm", "web", { network: "store", stopped: true }));
  assert.equal(done.at(-1), "delete network shop");
});

scenario("fixed addresses can be swapped, handed over, and kept through a rename", async (scene) => {
  const { apply } = filesIn(scene);
  const [one, two] = ["10.9.0.2", "10.9.0.3"];
  for (const addresses of [
    { a: one, b: two },
    { a: two, b: one },
    { c: two, b: one },
    { c: undefined, b: two },
  ]) {
    const vms = Object.entries<string | undefined>(addresses);
    await apply(
      table("network", "shop", { range: "10.9.0.0/29" }) +
        vms.map(([name, address]) => table("vm", name, { network: "shop", address })).join(""),
    );
    for (const [name, address] of vms.filter(([, fixed]) => fixed !== undefined))
      assert.equal(scene.cluster.view().findVm(name)?.intent.networkAddress?.address, address);
  }
});

scenario("a VM that hands its address over in a full network takes that of its pending settings", async (scene) => {
  const { apply, call } = filesIn(scene);
  const vm = (name: string, last?: number) => table("vm", name, { network: "shop", address: last && `10.9.0.${last}` });
  const others = table("network", "shop", { range: "10.9.0.0/29" }) + vm("x", 4) + vm("y", 5) + vm("z", 6);
  await apply(others + vm("a", 2));
  await call("apply", others + vm("a", 3), { restart: false });
  await apply(others + vm("a") + vm("b", 2));
  assert.equal(scene.cluster.view().findVm("a")?.intent.networkAddress?.address, "10.9.0.3");
});

scenario("a renamed backup target keeps its backups and its policy", async (scene) => {
  const { apply } = filesIn(scene);
  const backups = scene.client(BackupService);
  const place = { url: "s3://backups/all", no_encryption: true, access_key_id: "id", secret_access_key: "secret" };
  const file = (target: string) =>
    table("backup-target", target, place) +
    table("backup-policy", "nightly", { target, schedule: "@yearly" }) +
    volume("data") +
    table("vm", "db", { volumes: ["data"] });
  await apply(file("nas"));
  const { backupId } = await scene.settle(backups.createBackup({ vm: "db" }));
  const done = await scene.settle(apply(file("vault")));
  assert.deepEqual(done, ["create backup-target vault", "update backup-policy nightly", "delete backup-target nas"]);
  assert.deepEqual(
    (await backups.listBackups({})).backups.map(({ id, target }) => [id, target]),
    [[backupId, "vault"]],
  );
});

scenario("a plan says what a second copy waits for, not why the last one ended", async (scene) => {
  const { call } = filesIn(scene);
  const text = volume("data", 2) + table("vm", "db", { volumes: ["data"] });
  await call("apply", text);
  const copy = () => scene.cluster.view().findVm("db")?.placement?.diskCopy;
  await scene.until("the first copy", () => copy()?.state === "copying", { stepMs: 1 });
  await scene.vms.migrateVm({ vm: "db" });
  async function hasCopy(): Promise<boolean> {
    assert.doesNotMatch((await call("diff", text)).missingCopies.join(), /migration/);
    return copy()?.state === "complete";
  }
  await scene.until("the next copy", hasCopy, { stepMs: 1 });
});

scenario("a plan names the second copy of a volume until it is complete", async (scene) => {
  const { call } = filesIn(scene);
  const text = volume("data", 2) + table("vm", "db", { volumes: ["data"] });
  await call("apply", text);
  await scene.until("the guest", async () => (await scene.vm("db")).state === "running");
  assert.match((await call("diff", text)).missingCopies.join(), /the second copy of the disks of VM db/);
  await scene.until("the copy", async () => (await call("diff", text)).missingCopies.length === 0);
  assert.equal((await scene.volumes.getVolume({ name: "data" })).status?.hasAllCopies, true);
});

scenario("volumes that grow together share the room of their node", { nodes: 1 }, async (scene) => {
  const { call, apply } = filesIn(scene);
  const names = ["data", "logs"];
  const file = (size: string) =>
    names.map((name) => table("volume", name, { size })).join("") + table("vm", "db", { volumes: names });
  await apply(file("1GiB"));
  assert.match((await call("diff", file("40GiB"))).problems[0]?.message ?? "", /node-1 has no room for 39 GiB more/);
  // A suspended VM gets the new sizes only when it continues.
  await scene.change("suspend", "db");
  const grow = (name: string) => scene.volumes.updateVolume({ name, spec: { sizeBytes: 40n << 30n } });
  const outcomes = await Promise.allSettled(names.map(grow));
  assert.deepEqual(outcomes.map(({ status }) => status).toSorted(), ["fulfilled", "rejected"]);
  await scene.volumes.createVolume({ name: "more", spec: { sizeBytes: 30n << 30n } });
  assert.equal((await scene.createVm("next", { volumes: ["more"] })).state, "pending");
});

scenario("a volume grows only as far as its node has room, and a diff says so", { nodes: 1 }, async (scene) => {
  const { call, apply } = filesIn(scene);
  const file = (size: string, volumes = ["data"]) =>
    table("volume", "data", { size }) + table("volume", "logs", { size: "30GiB" }) + table("vm", "db", { volumes });
  await apply(file("1GiB", ["data", "logs"]));
  const noRoom = /node-1 has no room for 39 GiB more of volume data/;
  for (const volumes of [["data"], []]) {
    await apply(file("1GiB", volumes));
    assert.match((await call("diff", file("40GiB", volumes))).problems[0]?.message ?? "", noRoom);
    await assert.rejects(scene.volumes.updateVolume({ name: "data", spec: { sizeBytes: 40n << 30n } }), noRoom);
  }
  assert.deepEqual(await apply(file("30GiB", [])), ["update volume data"]);
});
