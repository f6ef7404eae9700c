import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { formatSize } from "#base/quantity.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { vmDraftOf } from "./file-format.ts";
import { parseFile } from "./read-file.ts";
import { formatPublishedPort, parseDisk, parsePublishedPorts } from "../vm/vm-input.ts";
import { anyCharacter } from "#test/support/any-character.ts";

const complete = `[[vm]]
name = "web"
image = "demo"
hostname = "www"
vcpus = 2
memory = "512MiB"
command_line = "quiet"
restart = "always"
on_node_loss = "hold"
accept_disk_loss = false
boot_timeout = "30s"
stop_timeout = "5s"
guest_agent = true
stopped = false
network = "user"
publish = ["8080:80", "0.0.0.0:53:53/udp"]
egress = true

[vm.labels]
tier = "web"
owner = "\${env:OWNER}"

[[vm.disks]]
name = "data"
size = "1GiB"
persistent = true

[[vm.disks]]
name = "scratch"
size = "64MiB"
`;

test("a VM file with all fields is read", () => {
  const { tables, problems } = parseFile("vm.toml", complete, { OWNER: "ann" });
  assert.deepEqual(problems, []);
  const vm = { spec: vmDraftOf(tables[0]?.values ?? {}) };
  assert.equal(vm.spec.hostname, "www");
  assert.equal(vm.spec.memoryBytes, 512 * 1024 ** 2);
  assert.equal(vm.spec.bootTimeoutMs, 30_000);
  assert.deepEqual(vm.spec.labels, { tier: "web", owner: "ann" });
  assert.deepEqual(vm.spec.network?.ports, [
    { hostAddress: "127.0.0.1", hostPort: 8080, guestPort: 80, protocol: "tcp" },
    { hostAddress: "0.0.0.0", hostPort: 53, guestPort: 53, protocol: "udp" },
  ]);
  assert.deepEqual(vm.spec.disks, [
    { name: "data", sizeBytes: 1024 ** 3, kind: "persistent" },
    { name: "scratch", sizeBytes: 64 * 1024 ** 2, kind: "ephemeral" },
  ]);
});

test("common mistakes get a hint", () => {
  const problemOf = (text: string): string => parseFile("vm.toml", text, {}).problems[0]?.message ?? "";
  assert.match(problemOf('[vm]\nname = "web"'), /expected \[\[vm\]\]/);
  assert.match(problemOf('name = "web"'), /unknown key outside of .*\[\[vm\]\]/);
  assert.match(problemOf('project = "shop"'), /write default_project/);
  assert.match(problemOf('[[vm]]\nnetwork = "bridge=br0"\negress = true'), /need the network user/);
});

test("every problem is found at once", () => {
  const wrong = complete
    .replace("vcpus = 2", "vcpus = 65")
    .replace('memory = "512MiB"', 'memory = "1GB"')
    .replace('"8080:80"', '"8080"')
    .replace('"0.0.0.0:53:53/udp"', '"x:80"')
    .replace("persistent = true", "persistant = true")
    .replace('tier = "web"', "tier = 7");
  const { problems } = parseFile("vm.toml", wrong, { OWNER: "ann" });
  assert.deepEqual(
    problems.map(({ place }) => place.kind === "file" && place.line),
    [5, 6, 16, 20, 26],
  );
});

test("any change to a VM file results in a valid file or a clear error", () => {
  const change = fc.tuple(
    fc.nat({ max: complete.length - 1 }),
    fc.string({ unit: anyCharacter, maxLength: 3 }),
    fc.nat({ max: 4 }),
  );
  fc.assert(
    fc.property(fc.array(change, { minLength: 1, maxLength: 5 }), (changes) => {
      let text = complete;
      for (const [at, insert, cut] of changes) text = text.slice(0, at) + insert + text.slice(at + cut);
      parseFile("vm.toml", text, { OWNER: "ann" });
    }),
    { numRuns: 300 },
  );
});

test("ports and disks can be read in the format in which they are written", () => {
  const port = fc.record(
    {
      hostAddress: fc.ipV4(),
      hostPort: fc.nat({ max: 65_535 }),
      guestPort: fc.integer({ min: 1, max: 65_535 }),
      protocol: fc.constantFrom("tcp" as const, "udp" as const),
    },
    { noNullPrototype: true },
  );
  fc.assert(fc.property(port, (value) => assert.deepEqual(parsePublishedPorts(formatPublishedPort(value)), [value])));
  const disk = fc.record(
    {
      name: fc.stringMatching(/^[a-z][a-z0-9-]{0,19}$/),
      sizeBytes: fc.integer({ min: 1, max: 2 ** 44 }),
      kind: fc.constantFrom("ephemeral" as const, "persistent" as const),
    },
    { noNullPrototype: true },
  );
  const formatDisk = ({ name, sizeBytes, kind }: VmDisk): string =>
    `name=${name},size=${formatSize(sizeBytes)}${kind === "persistent" ? ",persistent" : ""}`;
  fc.assert(fc.property(disk, (value) => assert.deepEqual(parseDisk(formatDisk(value)), value)));
});

test("ranges of ports are published one to one, as in docker run", () => {
  const numbers = (text: string) => parsePublishedPorts(text)?.map(({ hostPort, guestPort }) => [hostPort, guestPort]);
  assert.deepEqual(numbers("0.0.0.0:8000-8002:80-82/udp"), [
    [8000, 80],
    [8001, 81],
    [8002, 82],
  ]);
  for (const text of ["80-81", "0:80-81"])
    assert.deepEqual(numbers(text), [
      [0, 80],
      [0, 81],
    ]);
});

test("ports and disks in other forms are refused", () => {
  for (const text of [
    "",
    ":",
    "80:",
    ":80",
    "0",
    "80:0",
    "65536",
    "1.2.3.4:80",
    "1.2.3:80:80",
    "80:80/sctp",
    "80-81:80",
    "80:80-81",
    "0-1:80-81",
    "81-80:81-80",
    "65535-65536:1-2",
  ]) {
    assert.equal(parsePublishedPorts(text), undefined, text);
  }
  for (const text of [
    "",
    "name=a",
    "size=1GiB",
    "name=,size=1GiB",
    "name=a,size=x",
    "name=a,size=1GiB,fast",
    "name=a,name=b,size=1GiB",
    "name=a,size=1GiB,persistent,ephemeral",
  ]) {
    assert.equal(parseDisk(text), undefined, text);
  }
});
