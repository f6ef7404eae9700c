import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import fc from "fast-check";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { CONTAINER_WORKLOAD, WITH_PROGRAMS } from "#model/image/image.ts";
import { parseVmPrograms } from "#model/vm/vm-programs.ts";
import { assignVm } from "#test/support/assign-vm.ts";
import {
  aCreateVm,
  aDeletion,
  aDiskFile,
  anImage,
  aReportOrder,
  aSpec,
  aStatus,
} from "#test/support/store-fixtures.ts";
import { createTestVms, type TestVms } from "#test/support/test-vms.ts";
import { createUnreliableStore, type UnreliableStore } from "#test/support/unreliable-store.ts";
import { createImageRepository } from "./image-repository.ts";
import { takeOffice } from "#test/support/take-office.ts";
import { STORE_PREFIX } from "../kv/keys.ts";
import {
  createMemoryKeyValueStore,
  type MemoryKeyValueStore,
} from "#test/support/memory-store/memory-key-value-store.ts";
import { createStatusRepository } from "./status-repository.ts";
import type { IntentOperation } from "#model/vm/vm-intent.ts";
import { vmIdOf } from "./vm-repository.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { removeVm } from "#test/support/remove-vm.ts";

let memory: MemoryKeyValueStore;
let store: UnreliableStore;
let vms: TestVms;

async function openStore(): Promise<void> {
  memory = createMemoryKeyValueStore({ clock: createSystemClock() });
  store = createUnreliableStore(memory);
  vms = createTestVms(store);
  await createImageRepository(memory).create(anImage());
}

function operation(kind: IntentOperation["kind"], overrides: Partial<IntentOperation> = {}): IntentOperation {
  return { operationId: `${kind}-1`, kind, force: false, trace: undefined, timeMs: 5, caller: "", ...overrides };
}

async function keys(): Promise<string[]> {
  const { entries } = await memory.range(STORE_PREFIX);
  return entries
    .map((entry) => entry.key.slice(STORE_PREFIX.length))
    .filter((key) => !/^(images|image-deletions|operations)\//.test(key));
}

describe("a new VM", () => {
  beforeEach(openStore);

  test("a new VM is found by its ID and by its name", async () => {
    const { vm, changed, revision } = await vms.create(aCreateVm());
    assert.equal(changed, true);
    assert.equal(revision, vm.modRevision);
    assert.deepEqual(await vms.get(vm.value.id), vm);
    assert.deepEqual(await vms.getByName("web-1"), vm);
    assert.equal(await vms.getByName("web-2"), undefined);
    assert.equal(vm.value.imageDigest, anImage().digest);
    assert.equal(vm.value.operations[0]?.kind, "create");
    assert.match(vm.value.id, /^[0-9a-f]{8}-[0-9a-f]{4}-8[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/);
  });

  test("a VM gets the image that is stored, even if the caller knew an older one of that name", async () => {
    const images = createImageRepository(memory);
    const knownImage = await images.get("demo");
    await images.delete(aDeletion());
    await images.create(anImage({ digest: `sha256:${"b".repeat(64)}`, operationId: "import-2" }));
    const { vm } = await vms.create(aCreateVm(), { knownImage });
    assert.equal(vm.value.imageDigest, `sha256:${"b".repeat(64)}`);
  });

  test("passwords in user data and variables are stored only with the VM, and deleted with it", async () => {
    const image = anImage({ name: "app", commandLine: CONTAINER_WORKLOAD, operationId: "import-app" });
    await createImageRepository(memory).create(image);
    const spec = aSpec({
      image: "app",
      userData: "#cloud-config\npassword: hunter2\n",
      environment: ["PASSWORD=hunter2"],
    });
    const { vm } = await vms.create(aCreateVm({ spec }));
    await vms.changeIntent("web-1", operation("stop"));
    const { entries } = await memory.range(STORE_PREFIX);
    const holders = entries.filter(({ value }) => Buffer.from(value).includes("hunter2"));
    assert.deepEqual(
      holders.map(({ key }) => key),
      [`${STORE_PREFIX}vms/${vm.value.id}`],
    );
  });

  test("a VM counts the disk of its image with the size that the guest sees", async () => {
    const images = createImageRepository(memory);
    await images.create(anImage({ name: "sparse", files: [aDiskFile({ virtualSizeBytes: 10 * 1024 ** 4 })] }));
    const create = async (image: string) =>
      (await vms.create(aCreateVm({ name: image, operationId: image, spec: aSpec({ image }) }))).vm.value
        .imageDiskBytes;
    assert.equal(await create("sparse"), 10 * 1024 ** 4);
    assert.equal(await create("demo"), 0);
  });

  test("a VM's root disk may be larger than the image's, never smaller", async () => {
    const images = createImageRepository(memory);
    await images.create(anImage({ name: "debian", files: [aDiskFile({ virtualSizeBytes: 3 * 1024 ** 3 })] }));
    const create = (image: string, diskSizeBytes: number) =>
      vms.create(
        aCreateVm({ name: image, operationId: `${image}-${diskSizeBytes}`, spec: aSpec({ image, diskSizeBytes }) }),
      );
    const { vm } = await create("debian", 20 * 1024 ** 3);
    assert.equal(vm.value.imageDiskBytes, 20 * 1024 ** 3);
    await assert.rejects(create("debian", 1024 ** 3), /disks cannot shrink/);
    await assert.rejects(create("demo", 1024 ** 3), /image demo has no disk/);
  });

  test("a VM is refused if the image of a further program is deleted just before it is written", async () => {
    const images = createImageRepository(memory);
    const jobs = anImage({ name: "jobs", operationId: "jobs", commandLine: `${CONTAINER_WORKLOAD} ${WITH_PROGRAMS}` });
    await images.create(jobs);
    const programs = parseVmPrograms([{ name: "worker", image: "jobs", imageDigest: jobs.digest }], "programs");
    await images.create({ ...jobs, name: "web", operationId: "web" });
    store.interfere(() => images.delete({ ...jobs, operationId: "delete", timeMs: 1 }));
    await assert.rejects(vms.create(aCreateVm({ spec: aSpec({ image: "web", programs }) })), /no image named jobs/);
    assert.deepEqual(await images.users("jobs"), []);
  });

  test("repeating an operation ID returns the same VM and creates no other", async () => {
    const first = await vms.create(aCreateVm());
    const again = await vms.create(aCreateVm({ timeMs: 9, trace: undefined }));
    assert.deepEqual(again, { ...first, changed: false, repeated: true });
    assert.equal((await keys()).filter((key) => key.startsWith("vms/")).length, 1);
  });

  test("an operation id in a different request is refused, whatever the new name", async () => {
    await vms.create(aCreateVm());
    const different = { requestDigest: "ff".repeat(32) };
    await assert.rejects(vms.create(aCreateVm(different)), hasCode("OPERATION_ID_REUSED"));
    await assert.rejects(vms.create(aCreateVm({ ...different, name: "web-2" })), hasCode("OPERATION_ID_REUSED"));
  });

  test("a name can be used once, and is free again after its VM was deleted", async () => {
    const { vm } = await vms.create(aCreateVm());
    const other = aCreateVm({ operationId: "operation-2" });
    await assert.rejects(vms.create(other), hasCode("VM_NAME_TAKEN"));
    await removeVm(store, await takeOffice(memory), vm);
    assert.equal((await vms.create(other)).changed, true);
  });

  test("the image of a VM must exist at the moment of its creation", async () => {
    const spec = aSpec({ image: "other" });
    await assert.rejects(vms.create(aCreateVm({ spec })), hasCode("IMAGE_NOT_FOUND"));
    store.interfere(() => createImageRepository(memory).delete(aDeletion()));
    await assert.rejects(vms.create(aCreateVm()), hasCode("IMAGE_NOT_FOUND"));
    assert.deepEqual(await keys(), []);
  });

  test("if an image is replaced while a VM is created, the VM gets the new content", async () => {
    const images = createImageRepository(memory);
    store.interfere(async () => {
      await images.delete(aDeletion());
      await images.create(anImage({ digest: "sha256:new", operationId: "import-2" }));
    });
    assert.equal((await vms.create(aCreateVm())).vm.value.imageDigest, "sha256:new");
  });

  test("lost responses neither create a VM twice nor lose one, in any order of failures", async () => {
    const fate = fc.constantFrom("answered" as const, "answer_lost" as const, "request_lost" as const);
    await fc.assert(
      fc.asyncProperty(fc.array(fate, { maxLength: 6 }), async (fates) => {
        await openStore();
        const request = aCreateVm();
        store.doom(...fates);
        let vm: Awaited<ReturnType<TestVms["create"]>>["vm"] | undefined;
        // If the outcome is unknown, the user sends the same request again.
        for (let asked = 0; vm === undefined; asked++) {
          assert.ok(asked < 5);
          vm = await vms.create(request).then(
            (written) => written.vm,
            (error: unknown) => {
              assert.ok(hasCode("STORE_OUTCOME_UNKNOWN")(error));
              return undefined;
            },
          );
        }
        assert.deepEqual(await vms.get(vm.value.id), vm);
        assert.equal((await keys()).filter((key) => key.startsWith("vms/")).length, 1);
        store.doom(...fates);
        const stopped = await settled(() => vms.changeIntent(vm.value.id, operation("stop")));
        assert.deepEqual([stopped.vm.value.desiredState, stopped.vm.value.generation], ["stopped", 2]);
        assert.equal(stopped.vm.value.operations.length, 2);
        const current = await vms.get(vm.value.id);
        assert.ok(current !== undefined);
        const term = await takeOffice(memory);
        store.doom(...fates);
        await settled(() => removeVm(store, term, current));
        assert.deepEqual(
          (await keys()).filter((key) => !key.startsWith("leadership/")),
          [],
        );
      }),
      { numRuns: 60 },
    );
  });
});

describe("an operation on a VM", () => {
  beforeEach(openStore);

  test("each operation changes the desired state of a VM once, however often it is repeated", async () => {
    const { vm } = await vms.create(aCreateVm());
    const { id } = vm.value;
    const steps: [IntentOperation["kind"], string, number][] = [
      ["stop", "stopped", 0],
      ["start", "running", 0],
      ["pause", "paused", 0],
      ["resume", "running", 0],
      ["restart", "running", 1],
      ["delete", "deleted", 1],
    ];
    for (const [index, [kind, desiredState, restartGeneration]] of steps.entries()) {
      const first = await vms.changeIntent(id, operation(kind));
      const again = await vms.changeIntent(id, operation(kind));
      assert.deepEqual([first.changed, again.changed], [true, false], kind);
      assert.deepEqual(again.vm, first.vm);
      const { value } = first.vm;
      assert.deepEqual(
        [value.desiredState, value.restartGeneration, value.generation],
        [desiredState, restartGeneration, index + 2],
        kind,
      );
      assert.equal(value.operations[0]?.kind, kind);
    }
  });

  test("an invalid change of a VM is refused and changes nothing", async () => {
    const { vm } = await vms.create(aCreateVm({ desiredState: "stopped" }));
    const { id } = vm.value;
    const refuses = (
      kind: IntentOperation["kind"],
      code: ErrorCode,
      overrides: Partial<IntentOperation> = {},
    ): Promise<void> => assert.rejects(vms.changeIntent(id, operation(kind, overrides)), hasCode(code));
    await refuses("pause", "VM_STATE_CONFLICT");
    await refuses("resume", "VM_STATE_CONFLICT");
    await refuses("start", "OPERATION_ID_REUSED", { operationId: "operation-1" });
    await assert.rejects(vms.changeIntent("nobody", operation("stop")), hasCode("VM_NOT_FOUND"));
    await vms.changeIntent(id, operation("delete"));
    await refuses("start", "VM_STATE_CONFLICT");
    assert.equal((await vms.get(id))?.value.desiredState, "deleted");
  });

  test("a second delete is not an error, and a forced one after a graceful one takes effect", async () => {
    const { vm } = await vms.create(aCreateVm());
    await vms.changeIntent(vm.value.id, operation("delete"));
    const gentle = await vms.changeIntent(vm.value.id, operation("delete", { operationId: "delete-2" }));
    assert.equal(gentle.changed, false);
    const forced = await vms.changeIntent(vm.value.id, operation("delete", { operationId: "delete-3", force: true }));
    assert.deepEqual([forced.changed, forced.vm.value.force], [true, true]);
  });

  test("a caller can reject a change because of the VM's current state, but not a retry of a completed one", async () => {
    const { vm } = await vms.create(aCreateVm());
    const admit = (): never => {
      throw new BlixardError("VM_TRANSITION_ILLEGAL", "not now");
    };
    await assert.rejects(vms.changeIntent(vm.value.id, operation("stop"), { admit }), hasCode("VM_TRANSITION_ILLEGAL"));
    await vms.changeIntent(vm.value.id, operation("stop"));
    assert.equal((await vms.changeIntent(vm.value.id, operation("stop"), { admit })).changed, false);
  });

  test("simultaneous operations all take effect, one after the other", async () => {
    const { vm } = await vms.create(aCreateVm());
    const restarts = Array.from({ length: 10 }, (_, index) =>
      vms.changeIntent(vm.value.id, operation("restart", { operationId: `restart-${index}` })),
    );
    await Promise.all(restarts);
    const current = await vms.get(vm.value.id);
    assert.deepEqual([current?.value.restartGeneration, current?.value.generation], [10, 11]);
  });

  test("only the last operations are kept", async () => {
    const { vm } = await vms.create(aCreateVm());
    for (let index = 0; index < 20; index++) {
      await vms.changeIntent(vm.value.id, operation("restart", { operationId: `restart-${index}` }));
    }
    const operations = (await vms.get(vm.value.id))?.value.operations ?? [];
    assert.equal(operations.length, 16);
    assert.equal(operations[0]?.operationId, "restart-19");
  });

  test("removing a VM deletes all its keys, and late reports do not restore them", async () => {
    const { vm } = await vms.create(aCreateVm());
    const statuses = createStatusRepository(memory);
    for (const nodeId of ["node-1", "node-2"]) {
      await assignVm(memory, vm.value.id, nodeId);
      assert.notEqual(await statuses.report(aStatus({ vmId: vm.value.id, nodeId }), aReportOrder()), undefined);
    }
    const term = await takeOffice(memory);
    assert.notEqual(await removeVm(store, term, vm, ["node-1", "node-2"]), undefined);
    assert.deepEqual(await keys(), ["leadership/control"]);
    assert.equal(await statuses.report(aStatus({ vmId: vm.value.id }), aReportOrder()), undefined);
    assert.deepEqual(await keys(), ["leadership/control"]);
    assert.equal(await removeVm(store, term, vm, ["node-1"]), undefined);
  });

  test("only the leader removes a VM, and only if its desired state has not changed since", async () => {
    const { vm } = await vms.create(aCreateVm());
    const term = await takeOffice(memory);
    await vms.changeIntent(vm.value.id, operation("restart"));
    assert.equal(await removeVm(store, term, vm), undefined);
    await assert.rejects(removeVm(store, { ...term, createRevision: 1n }, vm), hasCode("NOT_LEADER"));
    assert.notEqual(await vms.get(vm.value.id), undefined);
  });

  test("the ID of a VM depends on its operation ID", () => {
    assert.equal(vmIdOf("a"), vmIdOf("a"));
    assert.notEqual(vmIdOf("a"), vmIdOf("b"));
  });
});

/** As a user does who is told that an outcome is unknown: again. */
async function settled<T>(call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!hasCode("STORE_OUTCOME_UNKNOWN")(error)) throw error;
    }
  }
}

function hasCode(code: ErrorCode): (error: unknown) => boolean {
  return (error) => error instanceof BlixardError && error.code === code;
}
