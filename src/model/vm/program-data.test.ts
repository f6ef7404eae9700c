import assert from "node:assert/strict";
import { test } from "node:test";
import { compareData, type DataProgram, foldersOnRoot, mountsOfPrograms } from "./program-data.ts";
import { parseVmSpecValues, type VmSpecInput } from "./vm-spec.ts";

const specOf = (input: VmSpecInput) => parseVmSpecValues({ image: "app", ...input });

function programsOf(input: VmSpecInput, host = "db"): readonly DataProgram[] {
  return Array.from(mountsOfPrograms(specOf(input)), ([id, mounts]) => ({ id, host, mounts }));
}

function changesOf(before: readonly DataProgram[], after: readonly DataProgram[]): readonly string[] {
  return compareData(before, after).map(({ after: { id }, path = "disk", had, gets }) =>
    [id, path, `${had.name}/${had.folder}`, gets ? `${gets.name}/${gets.folder}` : "nothing"].join(" "),
  );
}

const CASES: readonly (readonly [string, VmSpecInput, VmSpecInput, readonly string[]])[] = [
  ["a further volume changes nothing", { volumes: ["a:/a"] }, { volumes: ["a:/a", "b:/ab"] }, []],
  [
    "two volumes that trade places both change",
    { volumes: ["a:/a", "b:/b"] },
    { volumes: ["a:/b", "b:/a"] },
    ["main /a a/ b/", "main /b b/ a/"],
  ],
  ["a volume one folder higher shows other data", { volumes: ["a:/x/y"] }, { volumes: ["a:/x"] }, ["main /x/y a/ a/y"]],
  [
    "without an inner mount, the outer one shows",
    { volumes: ["a:/x", "b:/x/y"] },
    { volumes: ["a:/x"] },
    ["main /x/y b/ a/y"],
  ],
  ["a read-only mount has the same data", { volumes: ["a:/x"] }, { volumes: ["a:/x:ro"] }, []],
  [
    "another subpath has other data",
    { volumes: ["a:/x:subpath=p"] },
    { volumes: ["a:/x:subpath=q"] },
    ["main /x a/p a/q"],
  ],
  [
    "a subpath in place of the whole has other data",
    { volumes: ["a:/x"] },
    { volumes: ["a:/x:subpath=p"] },
    ["main /x a/ a/p"],
  ],
  [
    "a subpath at its own place changes nothing",
    { volumes: ["a:/x"] },
    { volumes: ["a:/x", "a:/x/y:ro,subpath=y"] },
    [],
  ],
  ["a tmpfs hides data", { volumes: ["a:/x"] }, { volumes: ["a:/x"], tmpfs: ["/x/y"] }, ["main /x/y a/y nothing"]],
  ["another plain disk takes the place of one", { volumes: ["a"] }, { volumes: ["b"] }, ["main disk a/ b/"]],
  ["a plain disk may get a path", { volumes: ["a"] }, { volumes: ["a:/a"] }, []],
  [
    "a further program without volumes has those of its VM",
    { volumes: ["a:/a", "b:/b"], programs: [{ name: "worker" }] },
    { volumes: ["a:/a", "b:/b"], programs: [{ name: "worker", volumes: ["a"] }] },
    ["worker /b b/ nothing"],
  ],
  [
    "the main program does not miss the volume of a neighbour that leaves",
    { volumes: ["a:/a", "b:/.volumes/b"], programs: [{ name: "worker", volumes: ["b:/b"] }] },
    { volumes: ["a:/a"] },
    [],
  ],
  [
    "a persistent disk has data, and an ephemeral one has none",
    { disks: ["persistent", "ephemeral"].map((kind) => ({ name: kind, kind, sizeBytes: 2 ** 26, path: `/${kind}` })) },
    {},
    ["main /persistent persistent/ nothing"],
  ],
];

for (const [name, before, after, expected] of CASES)
  test(name, () => assert.deepEqual(changesOf(programsOf(before), programsOf(after)), expected));

test("a program is compared with its successor elsewhere, unless that runs already", () => {
  const [old, next] = [programsOf({ volumes: ["a:/a"] }, "vm"), programsOf({ volumes: ["b:/a"] }, "group")];
  assert.deepEqual(changesOf(old, next), ["main /a a/ b/"]);
  assert.deepEqual(changesOf([...old, ...next], next), []);
});

test("a folder of an image is on the root disk unless it is mounted, temporary, or of a program that runs once", () => {
  const programs = [
    { name: "worker", volumes: ["a:/other"] },
    { name: "migrate", readyCommand: "false" },
  ];
  const spec = specOf({ volumes: ["a:/data"], tmpfs: ["/cache"], programs });
  assert.deepEqual(
    foldersOnRoot(spec, () => ["/data/db", "/cache", "/tmp/x"]).map(({ program, path }) => `${program} ${path}`),
    ["worker /data/db", "worker /cache"],
  );
});
