import assert from "node:assert/strict";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import fc from "fast-check";
import { formatSize } from "#base/quantity.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import { vmDraftOf } from "./file-format.ts";
import { writeVariables } from "./file-variables.ts";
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
  assert.match(problemOf('[[vm]]\rname = "web"\r'), /carriage returns alone/);
  assert.match(problemOf('[[vm]]\nname\u00A0= "web"'), /U\+00A0 is a special space or quote/);
  assert.match(problemOf("[[vm]]\nname = \u201Cweb\u201D"), /U\+201C is a special space or quote/);
  assert.match(problemOf("```toml\n[[vm]]\n```"), /fence of Markdown/);
  assert.match(problemOf('[[vm]]\nvcpus = "2"'), /without quotes/);
  assert.match(problemOf('project = "shop"'), /write default_project/);
  assert.match(problemOf('[[vm]]\nnetwork = "bridge=br0"\negress = true'), /need the network user/);
});

function readVm(lines: string, file = "vm.toml") {
  const { tables, problems } = parseFile(file, `[[vm]]\n${lines}`, { TOKEN: "t" });
  return { spec: vmDraftOf(tables[0]?.values ?? {}), declaration: tables[0]?.declaration, problem: problems[0] };
}

test("values are read as people usually write them", () => {
  const { spec, declaration, problem } = readVm(`
memory = "1GB"
shm_size = "64Mi"
disks = [{ name = "data", size = "10GB" }]
boot_timeout = "5min"
disk_bandwidth = "50MiB/s"
restart = "Always"
publish = "8080:80"
volumes = "uploads:/uploads"
labels = {
  version = 1.10,
  canary = true,
}
environment = { PORT = 8080, "discovery.type" = "single", LINES = "a\\nB=2", TOKEN = "\${env:TOKEN}" }
`);
  assert.equal(problem, undefined);
  assert.partialDeepStrictEqual(spec, {
    memoryBytes: 1024 ** 3,
    shmSizeBytes: 64 * 1024 ** 2,
    disks: [{ sizeBytes: 9537 * 1024 ** 2 }],
    bootTimeoutMs: 300_000,
    diskBandwidthBytes: 50 * 1024 ** 2,
    restartPolicy: "always",
    network: { ports: [{ hostPort: 8080, guestPort: 80 }] },
    volumes: ["uploads:/uploads"],
    labels: { version: "1.10", canary: "true" },
    environment: ["PORT=8080", "discovery.type=single", "LINES=a\nB=2", "TOKEN=t"],
  });
  assert.deepEqual(declaration?.literalVariables, ["PORT", "discovery.type", "LINES"]);
  assert.deepEqual(declaration.secretReferences, { "environment.TOKEN": "${env:TOKEN}" });
});

test("a mistyped variable is refused with its cause, and without its text", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "variables-"));
  await writeFile(join(folder.path, ".env"), "one=hunter2\r\ntwo=2\r\n");
  const read = (value: string) => readVm(`environment = ${value}`, join(folder.path, "vm.toml"));
  for (const [value, cause] of [
    ['["export A=hunter2"]', /begins with a keyword such as `export`/],
    ['["A = hunter2"]', /is followed by a space/],
    ['["A: hunter2"]', /has no `=`/],
    ['["A+=hunter2"]', /followed by an operator/],
    ['["A=hunter2,B=2"]', /several variables would become one/],
    ['["A=hunter2 B=2"]', /several variables would become one/],
    ['["#A=hunter2"]', /like a comment/],
    ['["A=hunter2\\r"]', /ends with a carriage return/],
    ['["${file:.env}"]', /several lines of variables/],
    ['["A=hunter2\\n\\n# next\\nB=2"]', /several lines of variables/],
    ['{ "A B" = "hunter2" }', /has a space/],
    ['{ a.b = "hunter2" }', /A name with a dot needs quotes/],
  ] as const) {
    const { problem } = read(value);
    assert.match(problem?.message ?? "", cause, value);
    assert.doesNotMatch(JSON.stringify(problem), /hunter2/);
  }
  const meant = read('["ALL=${file:.env}", "OPTS=-Da=1 -Db=2", "KEY=-----BEGIN\\nAB==\\n-----END", "A:B-C= x"]');
  assert.equal(meant.spec.environment?.[0], "ALL=one=hunter2\r\ntwo=2");
  assert.equal(meant.spec.environment.length, 4);
  assert.deepEqual(read(writeVariables(["A=1\nB=2", "C=3"])).spec.environment, ["A=1\nB=2", "C=3"]);
});

test("keys of other tools get a suggestion, and too many ports get their line and their limit", () => {
  const suggestions = ["env", "ports", "cmd"].map((key) => readVm(`${key} = []`).problem?.suggestion);
  assert.deepEqual(suggestions, ['"environment"', '"publish"', '"command"']);
  const { problem } = readVm('network = "user"\npublish = ["1-65535:1-65535"]');
  assert.partialDeepStrictEqual(problem?.place, { line: 3 });
  assert.match(problem?.message ?? "", /publish has 65535 ports, and a VM can publish 64/);
});

test("every problem is found at once", () => {
  const wrong = complete
    .replace("vcpus = 2", "vcpus = 65")
    .replace('memory = "512MiB"', 'memory = "1kB"')
    .replace('"8080:80"', '"8080"')
    .replace('"0.0.0.0:53:53/udp"', '"x:80"')
    .replace("persistent = true", "persistant = true")
    .replace('tier = "web"', "tier = []");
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
      sizeBytes: fc.integer({ min: 1, max: 2 ** 24 }).map((mebibytes) => mebibytes * 2 ** 20),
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

test("a TOML file finds its env files beside itself, and plans may show only its own variables", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "env-file-"));
  await writeFile(join(folder.path, ".env"), "A=file\nB=file\n");
  const parse = (name: string) =>
    parseFile(join(folder.path, "a.toml"), `[[group]]\nenvironment = { A = 1 }\nenv_file = "${name}"\n`, {});
  const { tables, warnings } = parse(".env");
  assert.deepEqual(tables[0]?.values["environment"], ["A=1", "B=file"]);
  assert.deepEqual([tables[0]?.declaration.literalVariables, warnings], [["A"], []]);
  assert.partialDeepStrictEqual(parse("missing").problems, [{ place: { line: 3 } }]);
});

test("after is a name, a list of names, or a table with conditions", () => {
  const read = (text: string) => parseFile("shop.toml", `[[group]]\nname = "web"\nafter = ${text}`, {});
  const afterOf = (text: string) => ({ ...read(text).tables[0]?.declaration.after });
  assert.deepEqual(afterOf('"db"'), { db: "" });
  assert.deepEqual(afterOf('["db", "migrate"]'), { db: "", migrate: "" });
  assert.deepEqual(afterOf('{ db = "ready", migrate = "completed" }'), { db: "ready", migrate: "completed" });
  assert.match(read('{ db = "healthy" }').problems[0]?.message ?? "", /started.*ready.*completed/);
});
