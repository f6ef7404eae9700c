// Rules of the repository that no linter checks.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync, readdirSync } from "node:fs";
import { dirname, join, normalize } from "node:path";
import { describe, test } from "node:test";

const repositoryDir = join(import.meta.dirname, "..");
const MAX_LINES = 500;

const SIGNALS = ["telemetry/port.ts", "telemetry/guest-port.ts", "gen/telemetry"];
const PORTS_OF_NODE = [
  "runtime/runtime.ts",
  "runtime/guest-channel.ts",
  "network/network-plane.ts",
  "agent/control-plane.ts",
  "agent/machines.ts",
  "agent/backups.ts",
];

const CALL_FILES_OF_WEB = ["api/call/errors.ts", "api/call/method-rules.ts", "api/call/write-response.ts"];

/**
 * The folders under `src/` from the lowest layer up, with what each may import besides `base`. ARCHITECTURE.md describes
 * them.
 */
const layers: Readonly<Record<string, readonly string[]>> = {
  gen: [],
  base: [],
  model: [],
  trace: ["model"],
  calls: ["model", "trace"],
  process: ["model"],
  nbd: ["model"],
  config: ["model"],
  telemetry: ["model", "trace", "config/proxy.ts", "config/system-authorities.ts", "gen/telemetry", "gen/otlp"],
  history: ["model", "telemetry", "process/free-space.ts", "gen/telemetry"],
  wire: ["model", "gen/api", "gen/store"],
  kinds: ["model", "wire", "gen/api"],
  view: ["model", "kinds", "wire", "gen/api"],
  certificate: ["model", "process"],
  store: [
    "model",
    "kinds",
    "process",
    "wire",
    "certificate/read-certificate.ts",
    ...SIGNALS,
    "gen/api",
    "gen/etcd",
    "gen/store",
  ],
  guardian: ["telemetry/system-clock.ts", "model", "process", ...SIGNALS],
  network: ["model", "trace", "calls/shapes/mask-path.ts", "process", "telemetry/system-clock.ts", ...SIGNALS],
  reader: ["model", "calls", "process", "network/guest-taps.ts", "network/plan/network-state.ts", ...SIGNALS],
  image: ["model", "process", ...SIGNALS],
  runtime: ["model", "trace", "process", "nbd", "guardian", "network", "image/formats/mount-archive.ts", ...SIGNALS],
  backup: ["model", "process", "nbd", "telemetry/system-clock.ts"],
  notifier: ["model", "wire", "config", "backup/stores/endpoint-guard.ts", "gen/api", "gen/store"],
  trust: ["model", "process"],
  agent: [
    "model",
    "calls/shapes/mask-sql.ts",
    "kinds",
    "trace",
    "runtime",
    "network/network-plane.ts",
    "image",
    "backup/archive.ts",
    ...SIGNALS,
    "gen/api",
  ],
  control: [
    "model",
    "kinds",
    "wire",
    "backup/archive.ts",
    "agent/backups.ts",
    "store",
    "gen/store/blixard/store/v1/apply_pb.ts",
    "view",
    "gen/store/blixard/store/v1/notifier_pb.ts",
    "notifier/messenger.ts",
    "certificate/account-key.ts",
    "certificate/issuer.ts",
    "trust",
    "agent/control-plane.ts",
    "network/network-plane.ts",
    ...SIGNALS,
    "gen/api",
  ],
  peer: ["model", "kinds", "wire", "image", "trust", ...PORTS_OF_NODE, ...SIGNALS, "gen/api"],
  api: [
    "model",
    "kinds",
    "view",
    "trace",
    "wire",
    "store",
    "trust",
    ...PORTS_OF_NODE,
    "backup/archive.ts",
    "image",
    "control",
    "peer",
    ...SIGNALS,
    "gen/api",
    "gen/grpc",
  ],
  daemon: [
    "gen",
    "guardian",
    "model",
    "kinds",
    "process",
    "config",
    ...["telemetry", "history"],
    "wire",
    "store",
    ...["network", "reader", "runtime"],
    "image",
    "backup",
    "certificate",
    "notifier",
    "trust",
    "agent",
    "control",
    "peer",
    "api",
  ],
  web: ["model", "kinds", "wire", "view", ...CALL_FILES_OF_WEB, "gen/api"],
  cli: [
    ...["peer/expect-agent.ts", "peer/silence.ts"],
    "model",
    "kinds",
    "trace",
    "config",
    "wire",
    "view",
    "web",
    "trust",
    "process/durable-file.ts",
    "process/find-tool.ts",
    "process/path-folder.ts",
    "process/foreign-folder.ts",
    "process/journal.ts",
    "process/run.ts",
    "process/spawn.ts",
    "process/user-program.ts",
    "image/formats/byte-reader.ts",
    "image/formats/compression.ts",
    "image/formats/container-archive.ts",
    "image/formats/mount-archive.ts",
    "image/formats/tar-reader.ts",
    "image/manifest.ts",
    "process/storage-error.ts",
    "telemetry/system-clock.ts",
    "gen/api",
    "gen/grpc",
  ],
  sdk: [
    "trace",
    "wire",
    "view",
    "peer/call-pool.ts",
    "telemetry/system-clock.ts",
    "cli/client",
    "cli/vm/judge-state.ts",
    "gen/api",
  ],
};

/** Disks have one home for all layers. Each of its parts follows the rules of the layer that is named here. */
const layersOfDisks: Readonly<Record<string, string>> = {
  rules: "model",
  volumes: "kinds",
  leader: "control",
  node: "agent",
  "ports.ts": "runtime",
  protocol: "runtime",
  qemu: "runtime",
  memory: "runtime",
};

/** These commands load the daemon, and only when they run. */
const commandsWithDaemon = ["cluster/recover", "doctor", "node/report/command", "node/run", "node/update-kernel"];

const folders = readdirSync(join(repositoryDir, "src"), { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map((entry) => entry.name);
const tracked = listTracked();
const sources = tracked.filter((file) => /^src\/.*\.tsx?$/.test(file) && !file.startsWith("src/gen/"));
const programSources = sources.filter((file) => !isTest(file));
const code = tracked.filter((file) => /\.(tsx?|mjs)$/.test(file) && !file.startsWith("src/gen/"));

describe("folders", () => {
  test("every folder belongs to a layer", () => {
    assert.deepEqual(folders.toSorted(), [...Object.keys(layers), "disks"].toSorted());
  });

  test("every top folder says what it is for in its README.md", () => {
    const described = /^(?:bench|deploy|guest|images|scripts|(?:src|test)(?:\/(?!gen$)[^/]+)?)$/;
    const readmes = [...new Set(tracked.flatMap(foldersAbove))]
      .filter((folder) => described.test(folder))
      .map((folder) => `${folder}/README.md`);
    const hasPurpose = (file: string): boolean => tracked.includes(file) && /^# .+\n\n[A-Z`]/.test(read(file));
    assert.ok(readmes.includes("src/store/README.md"), "the folders of the layers are found");
    assert.deepEqual(
      readmes.filter((file) => !hasPurpose(file)),
      [],
    );
  });

  test("every folder imports only lower layers", () => {
    const names = Object.keys(layers);
    for (const [index, name] of names.entries()) {
      const lower = names.slice(0, index);
      for (const allowed of layers[name] ?? []) {
        assert.ok(lower.includes(allowed.replace(/\/.*/, "")), `${name} must not import ${allowed}`);
      }
    }
  });

  test("a folder imports another by its name, never by a relative path", () => {
    assertNone(sources, (file, text) =>
      specifiersOf(text)
        .filter((specifier) => specifier.startsWith("."))
        .map((specifier) => normalize(join(dirname(file), specifier)))
        .filter((target) => target.startsWith("src/") && folderOf(target) !== folderOf(file)),
    );
  });

  test("files import only what their layer may import, including types", () => {
    assertNone(programSources, (file, text) => specifiersOf(text).filter((specifier) => !mayImport(file, specifier)));
  });

  test("an import that breaks the layers is found", () => {
    assert.equal(mayImport("src/agent/agent.ts", "#store/kv/keys.ts"), false);
    assert.equal(mayImport("src/store/kv/keys.ts", "#telemetry/metrics/family.ts"), false);
    assert.equal(mayImport("src/store/kv/keys.ts", "#telemetry/port.ts"), true);
    assert.equal(mayImport("src/cli/commands/vm/list.ts", "#daemon/start-node.ts"), false);
    assert.equal(mayImport("src/daemon/start-node.ts", "node:child_process"), false);
    assert.equal(mayImport("src/model/vm/vm.ts", "node:fs"), false);
    assert.equal(mayImport("src/model/vm/vm.ts", "#disks/rules/disk-set.ts"), true);
    assert.equal(mayImport("src/disks/node/disk-steps.ts", "../leader/trash.ts"), false);
    assert.equal(mayImport("src/disks/rules/disk-set.ts", "#store/kv/keys.ts"), false);
  });

  test("a folder names its own files by relative paths", () => {
    assertNone(sources, (file, text) =>
      specifiersOf(text).filter((specifier) => specifier.startsWith(`#${folderOf(file)}/`)),
    );
  });

  // The files beside subfolders do not count: they declare what the subfolders share, or put them together.
  test("no subfolders import each other in a circle", () => {
    const imports = new Map<string, Set<string>>();
    for (const file of programSources) {
      for (const target of importsOf(file)) {
        const [from, to] = siblingFoldersOf(file, target) ?? [];
        // The layers say what may import the parts of `disks`, and what these may import.
        if (from === "src/disks" || to === "src/disks") continue;
        if (from !== undefined && to !== undefined) imports.set(from, (imports.get(from) ?? new Set<string>()).add(to));
      }
    }
    assert.ok(imports.get("src/runtime/qemu/launch")?.has("src/runtime/qemu/host"), "subfolders are recognized");
    assertNoCircle(imports.keys(), (folder) => imports.get(folder) ?? []);
  });

  test("the mechanism of kinds imports no declaration but that of secrets", () => {
    const isMechanism = (file: string): boolean => dirname(file) === "src/kinds" && file !== "src/kinds/all-kinds.ts";
    assertNone(programSources.filter(isMechanism), (file) =>
      importsOf(file).filter((target) => /^src\/kinds\/declared\/(?!secret\/)/.test(target)),
    );
  });

  test("base, model, kinds and control take clock, timers and randomness as parameters", () => {
    const ambient =
      /\bDate\.now\b|\bnew Date\(\)|\bset(?:Timeout|Interval|Immediate)\(|\bperformance\.now\b|\bMath\.random\b|\brandom(?:UUID|Bytes|Int)\b|["']node:timers/g;
    assertNone(
      sources.filter((file) => ["base", "model", "kinds", "control"].includes(layerOf(file)) && !isTest(file)),
      (_, text) => withoutComments(text).match(ambient) ?? [],
    );
  });
});

describe("files", () => {
  test("no imports form a circle, not even of types", () => {
    assertNoCircle(code, importsOf);
  });

  test("names are kebab-case", () => {
    const named = tracked.filter((file) => /^(src|test|scripts|guest|images|bench)\//.test(file));
    const generated = /^src\/gen\/.*_pb\.ts$/;
    const plain = /^[a-z0-9]+(-[a-z0-9]+)*(\.[a-zA-Z0-9]+)*$|^README\.md$/;
    assert.deepEqual(
      named.filter((file) => !generated.test(file) && !file.split("/").every((name) => plain.test(name))),
      [],
    );
  });

  test("nothing is called utils, helpers, misc or index", () => {
    const vague = /(^|\/)(utils?|helpers?|misc|index)(\.[a-z.]+)?(\/|$)/;
    assert.deepEqual(
      tracked.filter((file) => vague.test(file) && !/^(src\/gen|proto)\//.test(file) && !/\.(cgi|html)$/.test(file)),
      [],
    );
  });

  test("no file only exports other files", () => {
    assertNone(code, (_, text) => {
      const stars = text.match(/^export \* from .*$/gm) ?? [];
      const own = withoutComments(text).replaceAll(/^(?:export|import)\b[^;]*\bfrom\s*["'][^"']*["'];?$/gm, "");
      return own.trim() === "" ? ["only passes on what others say"] : stars;
    });
  });

  test(`no source is longer than ${MAX_LINES} lines`, () => {
    assertNone(code, (_, text) => {
      const lines = text.split("\n").length;
      return lines > MAX_LINES ? [`${lines} lines`] : [];
    });
  });

  test("no file contains a path of a machine or the address of a package registry", () => {
    const registry = ["registry", "npmjs", "org"].join("\\.");
    const machine = new RegExp(`${registry}|/(?:work|root)/`, "g");
    assertNone(
      tracked.filter((file) => !/\.(png|svg|ico|bin)$/.test(file)),
      (_, text) => text.match(machine) ?? [],
    );
  });

  test("comments and documents name only sources that exist", () => {
    const exists = (name: string): boolean => tracked.some((file) => `/${file}`.endsWith(`/${name}`));
    assertNone(
      tracked.filter((file) => /\.(tsx?|md|ya?ml|proto)$/.test(file)),
      (_, text) =>
        [...text.matchAll(/`([\w/-][\w./-]*\.tsx?)`/g)].flatMap(([, name = ""]) => (exists(name) ? [] : name)),
    );
  });

  test("the lockfile records no download addresses", () => {
    assert.doesNotMatch(read("package-lock.json"), /"resolved":/);
    assert.match(read(".npmrc"), /^omit-lockfile-registry-resolved=true$/m);
  });

  test("dependencies are pinned exactly, and ARCHITECTURE.md explains each", () => {
    const [, reasons = ""] = read("ARCHITECTURE.md").split("\n## Dependencies\n");
    const manifest = JSON.parse(read("package.json")) as Record<string, Record<string, string>>;
    for (const group of ["dependencies", "devDependencies", "optionalDependencies"]) {
      for (const [name, version] of Object.entries(manifest[group] ?? {})) {
        assert.match(version, /^\d+\.\d+\.\d+$/, `${name} in ${group}`);
        assert.ok(name.startsWith("@types/") || reasons.includes(`\`${name}\``), `${name} has no reason`);
      }
    }
  });

  // `npm test` runs all of them in one process, where each hook outside of a suite would run for every test.
  test("unit tests have a suite around the hooks of their tests", () => {
    assertNone(
      code.filter((file) => isTest(file) && !/^test\/(?!support\/).*\//.test(file)),
      (_, text) => text.match(/^(?:before|after)Each\(/gm) ?? [],
    );
  });

  // Its later tests would belong to no suite (scripts/test/untracked-promises.ts).
  test("no function of a suite is async", () => {
    assertNone(code.filter(isTest), (_, text) => text.match(/^ *describe\(.*, async \(/gm) ?? []);
  });

  // A plain stream that passes for a socket ends the daemon with the first call of a method that only sockets have.
  test("no stream, socket or server is cast to another type", () => {
    const kinds =
      "Socket|Stream|Duplex|Readable|Writable|Transform|PassThrough|Server|Session|Connection|IncomingMessage";
    const cast = new RegExp(`\\bas (?:\\w+\\.)?\\w*(?:${kinds})\\b|\\w*(?:${kinds}) as (?:unknown|never)\\b`, "gi");
    const findCasts = (text: string) =>
      withoutComments(text)
        .replaceAll(/^import [^;]*;/gm, "")
        .match(cast) ?? [];
    assert.deepEqual(findCasts("use(wrap(it) as tls.TLSSocket, stream as never)"), [
      "as tls.TLSSocket",
      "stream as never",
    ]);
    assertNone(programSources, (_, text) => findCasts(text));
  });

  test("no check is silenced and no test is switched off", () => {
    const silenced =
      /@ts-(?:ignore|expect-error|nocheck)|(?:oxlint|eslint)-disable|\b(?:test|it|describe)\.(?:only|todo)\(/g;
    assertNone(
      code.filter((file) => file !== "test/tidy.test.ts"),
      (_, text) => text.match(silenced) ?? [],
    );
  });
});

/** Fails with one line for each finding, so that all of them can be fixed at once. */
function assertNone(files: string[], find: (file: string, text: string) => readonly string[]): void {
  const findings = files.flatMap((file) => find(file, read(file)).map((finding) => `${file}: ${finding}`));
  assert.deepEqual(findings, []);
}

function assertNoCircle(names: Iterable<string>, successorsOf: (name: string) => Iterable<string>): void {
  const done = new Set<string>();
  const visit = (name: string, path: readonly string[]): void => {
    assert.ok(!path.includes(name), `a circle: ${[...path.slice(path.indexOf(name)), name].join(" → ")}`);
    if (done.has(name)) return;
    for (const successor of successorsOf(name)) visit(successor, [...path, name]);
    done.add(name);
  };
  for (const name of names) visit(name, []);
}

function importsOf(file: string): string[] {
  return specifiersOf(withoutComments(read(file)))
    .map((specifier) => targetOf(file, specifier))
    .filter((target) => code.includes(target));
}

/** The two folders at which the paths of the files part. Undefined if one file's folder contains the other file. */
function siblingFoldersOf(one: string, other: string): [string, string] | undefined {
  const [first, second] = [dirname(one).split("/"), dirname(other).split("/")];
  const depth = first.findIndex((name, index) => name !== second[index]) + 1;
  if (depth === 0 || depth > second.length) return undefined;
  return [first.slice(0, depth).join("/"), second.slice(0, depth).join("/")];
}

/** Modules of static, dynamic and type imports, and of re-exports. */
function specifiersOf(text: string): string[] {
  const pattern = /\b(?:from\s+|import\s*\(?\s*)["']([^"'\n]+)["']/g;
  return [...text.matchAll(pattern)].map((match) => match[1] ?? "");
}

/** The file that an import names, from the top of the repository. */
function targetOf(file: string, specifier: string): string {
  if (specifier.startsWith("#test/")) return specifier.slice(1);
  return specifier.startsWith("#") ? `src/${specifier.slice(1)}` : normalize(join(dirname(file), specifier));
}

function mayImport(file: string, specifier: string): boolean {
  const layer = layerOf(file);
  if (/^(node:)?(child_process|cluster)$/.test(specifier)) return layer === "process";
  if (specifier.startsWith("node:")) return !["base", "model", "kinds"].includes(layer);
  if (!/^[#.]/.test(specifier)) return true;
  const target = targetOf(file, specifier);
  const isAllowed = (allowed: string): boolean =>
    allowed === layerOf(target) || target === `src/${allowed}` || target.startsWith(`src/${allowed}/`);
  return folderOf(target) === "" ? specifier.startsWith(".") : [layer, ...allowedFor(file)].some(isAllowed);
}

function allowedFor(file: string): readonly string[] {
  if (file === "src/main.ts") return ["cli"];
  const allowed = ["base", ...(layers[layerOf(file)] ?? [])];
  return commandsWithDaemon.some((command) => file === `src/cli/commands/${command}.ts`)
    ? [...allowed, "daemon"]
    : allowed;
}

function folderOf(file: string): string {
  return /^src\/([^/]+)\//.exec(file)?.[1] ?? "";
}

function layerOf(file: string): string {
  return layersOfDisks[/^src\/disks\/([^/]+)/.exec(file)?.[1] ?? ""] ?? folderOf(file);
}

function foldersAbove(file: string): string[] {
  const folder = dirname(file);
  return folder === "." ? [] : [folder, ...foldersAbove(folder)];
}

function isTest(file: string): boolean {
  return file.endsWith(".test.ts");
}

function withoutComments(text: string): string {
  return text.replaceAll(/\/\*[\s\S]*?\*\/|^\s*\/\/.*$/gm, "");
}

function read(file: string): string {
  return readFileSync(join(repositoryDir, file), "utf8");
}

/** Files in git, and new files that git does not ignore. */
function listTracked(): string[] {
  const args = ["ls-files", "--cached", "--others", "--exclude-standard", "-z"];
  const result = spawnSync("git", args, { cwd: repositoryDir, encoding: "utf8" });
  assert.equal(result.status, 0, result.stderr);
  const files = [...new Set(result.stdout.split("\0"))].filter((file) => file !== "");
  assert.ok(files.length > 100, "git lists the files of the repository");
  return files;
}
