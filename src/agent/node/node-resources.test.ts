import assert from "node:assert/strict";
import { mkdtemp, mkdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { allocatedTo, usableShare } from "./node-metrics.ts";
import { parsePressure, readPressure } from "./node-pressure.ts";
import { measureNodeResources, parseCpuLimit, parseMemoryLimit, planNodeResources } from "./node-resources.ts";

const GIBIBYTE = 1024 ** 3;

describe("a node's resources", () => {
  const nothingReserved = { vcpus: 0, memoryBytes: 0, diskBytes: 0 };

  test("are those of the host, minus the reserved ones", () => {
    const { capacity, reserved } = planNodeResources({
      processors: 8,
      memoryBytes: 32 * GIBIBYTE,
      diskBytes: 100 * GIBIBYTE,
      vcpusPerProcessor: 4,
      reserved: { vcpus: 1, memoryBytes: 2 * GIBIBYTE, diskBytes: 20 * GIBIBYTE },
    });
    assert.deepEqual(capacity, { vcpus: 28, memoryBytes: 30 * GIBIBYTE, diskBytes: 80 * GIBIBYTE });
    assert.deepEqual(reserved, { vcpus: 1, memoryBytes: 2 * GIBIBYTE, diskBytes: 20 * GIBIBYTE });
  });

  test("are never negative on a small host, where the reserve is limited to what exists", () => {
    const { capacity, reserved } = planNodeResources({
      processors: 0.5,
      memoryBytes: 128 * 1024 ** 2,
      diskBytes: 0,
      vcpusPerProcessor: 1,
      reserved: { vcpus: 2, memoryBytes: GIBIBYTE, diskBytes: GIBIBYTE },
    });
    assert.deepEqual(capacity, { vcpus: 1, memoryBytes: 0, diskBytes: 0 });
    assert.deepEqual(reserved, { vcpus: 0.5, memoryBytes: 128 * 1024 ** 2, diskBytes: 0 });
  });

  async function createHost(t: TestContext): Promise<Parameters<typeof measureNodeResources>[0]> {
    const directory = await mkdtemp(join(tmpdir(), "blixard-resources-"));
    t.after(() => rm(directory, { recursive: true }));
    await mkdir(join(directory, "cgroup"));
    await writeFile(join(directory, "meminfo"), "MemTotal:       16777216 kB\nMemFree: 1 kB\n");
    return {
      vmsDirectory: directory,
      vmBytes: 0,
      procDirectory: directory,
      cgroupDirectory: join(directory, "cgroup"),
      vcpusPerProcessor: 2,
      reserved: nothingReserved,
      configured: { vcpus: 16 },
    };
  }

  test("respect the limits of the container around the node", async (t) => {
    const host = await createHost(t);
    assert.equal((await measureNodeResources(host)).capacity.vcpus, 32);
    await writeFile(join(host.vmsDirectory, "cgroup/cpu.max"), "150000 100000\n");
    await writeFile(join(host.vmsDirectory, "cgroup/memory.max"), `${2 * GIBIBYTE}\n`);
    const { capacity } = await measureNodeResources(host);
    assert.equal(capacity.vcpus, 3);
    assert.equal(capacity.memoryBytes, 2 * GIBIBYTE);
  });

  test("can be configured", async (t) => {
    const host = await createHost(t);
    const configured = { vcpus: 3, memoryBytes: 5 * GIBIBYTE, diskBytes: 7 * GIBIBYTE };
    const reserved = { vcpus: 1, memoryBytes: GIBIBYTE, diskBytes: GIBIBYTE };
    const { capacity } = await measureNodeResources({ ...host, configured, reserved });
    assert.deepEqual(capacity, { vcpus: 4, memoryBytes: 4 * GIBIBYTE, diskBytes: 6 * GIBIBYTE });
  });

  test("do not decrease when VMs write to their disks, because that is counted for the VMs", async (t) => {
    const host = await createHost(t);
    // Other programs write to the same file system meanwhile: the two readings differ by that.
    const withVm = await measureNodeResources({ ...host, vmBytes: 2 * GIBIBYTE });
    const withoutVm = await measureNodeResources(host);
    assert.ok(withVm.capacity.diskBytes - withoutVm.capacity.diskBytes > GIBIBYTE);
  });

  test("ignore a container limit that does not limit anything", () => {
    assert.equal(parseCpuLimit("max 100000"), undefined);
    assert.equal(parseCpuLimit("-1 100000"), undefined);
    assert.equal(parseCpuLimit("50000 100000"), 0.5);
    assert.equal(parseMemoryLimit("max"), undefined);
    assert.equal(parseMemoryLimit("9223372036854771712"), undefined);
    assert.equal(parseMemoryLimit("1048576\n"), 1_048_576);
  });

  test("count as stranded if only one kind is free", () => {
    assert.equal(usableShare(0, 0), 1);
    assert.equal(usableShare(0.5, 0.75), 0.5);
    assert.equal(usableShare(1, 0), 0);
    assert.equal(usableShare(1, 1), 0);
    assert.deepEqual(allocatedTo([]), { vcpus: 0, memoryBytes: 0, diskBytes: 0 });
  });
});

describe("a host's pressure", () => {
  test("is read as shares of time", () => {
    const text = "some avg10=1.50 avg60=0.20 avg300=0.00 total=5\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n";
    const samples = parsePressure("memory", text);
    assert.equal(samples.length, 6);
    assert.deepEqual(samples[0], { resource: "memory", kind: "some", window: "10s", share: 0.015 });
  });

  test("is missing if the kernel does not report it", async () => {
    assert.deepEqual(await readPressure("/nowhere"), []);
    assert.deepEqual(parsePressure("cpu", "garbage\n"), []);
  });
});
