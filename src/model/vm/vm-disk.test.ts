import assert from "node:assert/strict";
import { test } from "node:test";
import { joinVolume, MAXIMUM_VOLUME_MOUNTS, mountsOfDisk, namedVolumes, parseVmVolumes } from "./vm-disk.ts";
import { parseVmSpec } from "./vm-spec.ts";

test("mounts of volumes have one form and one order, and each volume knows all of its own", () => {
  const texts = parseVmVolumes(["b:/z/:subpath=./p//q/,ro", "c", "b:/a:rw", "a:/x:subpath=."], "volumes");
  assert.deepEqual(texts, ["a:/x", "b:/a", "b:/z:ro,subpath=p/q", "c"]);
  assert.deepEqual(namedVolumes(texts), [
    { name: "a", path: "/x" },
    { name: "b", path: "/a", mounts: "/a /z:ro,subpath=p/q" },
    { name: "c", path: undefined },
  ]);
  assert.deepEqual(namedVolumes(texts).flatMap(mountsOfDisk).map(joinVolume), texts);
});

test("a mount is refused if its options are unknown, contradict each other, or leave the volume, or if there are too many", () => {
  for (const [volumes, message] of [
    [["a:/x:z"], /cannot have "z"/],
    [["a:/x:ro,rw"], /cannot have "ro"/],
    [["a:/x:subpath=p,subpath=q"], /cannot have "subpath=q"/],
    [["a:/x:subpath=p/../../q"], /is not a subpath/],
    [["a:/x:subpath=/p"], /is not a subpath/],
    [["a:ro"], /is not a path/],
    [["a:/x", "a:/x:ro"], /is given twice/],
    [["a", "a:/x"], /is given twice/],
    [["a:/x", "b:/y", "b:/x"], /two disks have the path \/x/],
    [Array.from({ length: MAXIMUM_VOLUME_MOUNTS + 1 }, (_, index) => `a:/${index}`), /are too many/],
  ] as const)
    assert.throws(() => parseVmSpec({ image: "app", volumes }), message);
});
