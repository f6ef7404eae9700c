import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";

const MEBIBYTE = 2 ** 20;
const sizeBytes = BigInt(64 * MEBIBYTE);

function aVolume(name: string, vm: string) {
  const status = { state: "attached", vm, path: `/${name}` };
  return { metadata: { id: name, name, project: "shop" }, spec: { sizeBytes, copies: 1 }, status };
}

function aSpace(mountPoint: string, usedMebibytes: number, freeMebibytes: number) {
  return {
    mountPoint,
    sizeBytes: 58 * MEBIBYTE,
    usedBytes: usedMebibytes * MEBIBYTE,
    freeBytes: freeMebibytes * MEBIBYTE,
  };
}

test("a full or filling volume shows its free space, and a warning with the command that makes it larger", async () => {
  const volumes = [aVolume("data", "box"), aVolume("logs", "box"), aVolume("other", "silent")];
  const box = {
    ...{ id: "box", name: "box", project: "shop", imageDiskBytes: sizeBytes, status: { startTime: {} } },
    volumes: [{ name: "data", path: "/data", sizeBytes }],
  };
  await using node = await FakeNode.start({
    vms: { getVm: () => ({ vm: box }) },
    volumes: {
      listVolumes: () => ({ items: volumes }),
      getVolume: ({ name }) => volumes.find(({ metadata }) => metadata.name === name) ?? {},
    },
    usage: {
      getVmUsage({ vm }) {
        if (vm !== "box") throw new Error("its node does not answer");
        return {
          current: { usage: {} },
          fileSystems: [aSpace("/data", 56, 0), aSpace("/logs", 44.5, 5.5), aSpace("/", 45, 5)],
        };
      },
    },
  });
  const show = async (...words: string[]) => (await runOn(node, words)).io.output;
  const warning =
    /^Warning +Volume data at \/data is full, .*`blixard volume update data --size 128MiB --project shop`/m;

  assert.match(
    await show("volume", "list"),
    /^data .* 56 MiB used \(100%\), 0 B free.*\nlogs .*\(89%\), 5.5 MiB free.*\nother /m,
  );
  assert.match(await show("volume", "get", "data"), warning);
  assert.doesNotMatch(await show("volume", "get", "logs"), /Warning/);
  assert.doesNotMatch(await show("volume", "get", "other"), /Space|Warning/);
  const details = await show("vm", "get", "box");
  assert.match(details, /^File system +\/data: 56 MiB used \(100%\), 0 B free$/m);
  assert.match(details, warning);
  assert.match(details, /The root disk is nearly full: 5 MiB are free.*`blixard vm update box --disk-size 128MiB/);
});

test("a volume that runs out of inodes says so, and names a size that has more of them", async () => {
  let freeInodes = 0;
  await using node = await FakeNode.start({
    volumes: { getVolume: () => aVolume("data", "box") },
    usage: { getVmUsage: () => ({ fileSystems: [{ ...aSpace("/data", 1, 55), inodes: 8_192, freeInodes }] }) },
  });
  async function show(free: number): Promise<string> {
    freeInodes = free;
    return (await runOn(node, ["volume", "get", "data"])).io.output;
  }
  assert.match(await show(0), /55 MiB free, 100% of inodes used[^]*is full: all its 8,192 inodes .* --size 256MiB/);
  assert.match(await show(819), /is nearly full: 819 of its 8,192 inodes are free/);
  assert.doesNotMatch(await show(820), /Warning/);
  assert.doesNotMatch(await show(8_000), /inodes/);
});

test("vm get says that the root's file system has not grown with its disk", async () => {
  async function details(fileSystemMebibytes: number): Promise<string> {
    const vm = {
      id: "box",
      name: "box",
      imageDiskBytes: sizeBytes,
      spec: { diskSizeBytes: 16n * sizeBytes },
      status: { startTime: {} },
    };
    const fileSystems = [{ ...aSpace("/", 5, 50), sizeBytes: fileSystemMebibytes * MEBIBYTE }];
    await using node = await FakeNode.start({
      vms: { getVm: () => ({ vm }) },
      usage: { getVmUsage: () => ({ current: { usage: {} }, fileSystems }) },
    });
    return (await runOn(node, ["vm", "get", "box"])).io.output;
  }
  assert.match(await details(58), /^Warning +The file system has grown to only 58 MiB of the root disk's 1 GiB/m);
  assert.doesNotMatch(await details(950), /Warning/);
});
