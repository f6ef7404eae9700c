// Checks the shipped bundle: which files it loads, and that the npm package works by itself.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { buildBundle, type BundleFile, sourcesLoadedBy } from "../../scripts/build.ts";
import { renderLicences } from "../../scripts/package/copyright.ts";
import { listBundledParts } from "../../scripts/package/parts.ts";

const repositoryDir = join(import.meta.dirname, "..", "..");
const workDir = realpathSync(mkdtempSync(join(tmpdir(), "blixard-bundle-")));
const packageDir = join(workDir, "package");
const distDir = join(packageDir, "dist");

let files: BundleFile[];

before(async () => {
  files = await buildBundle(distDir);
});
after(() => rmSync(workDir, { recursive: true, force: true }));

describe("the bundle", () => {
  test("starts without the daemon, telemetry or etcd's client", () => {
    const loaded = [...sourcesLoadedBy(files, "main.js")];
    assert.notDeepEqual(containing(loaded, "src/cli/"), []);
    for (const heavy of ["src/daemon/", "src/telemetry/", "src/store/", "@grpc/grpc-js/"]) {
      assert.deepEqual(containing(loaded, heavy), []);
    }
  });

  test("calls a node without HTTP/2, which takes as long to load as Node.js", () => {
    const caller = files.find(({ sources }) => containing(sources, "src/cli/client/open-connection.ts").length > 0);
    const loaded = [...sourcesLoadedBy(files, caller?.name ?? "")];
    assert.notDeepEqual(containing(loaded, "@connectrpc/connect/"), []);
    assert.deepEqual(containing(loaded, "@connectrpc/connect-node/"), []);
  });

  test("loads all commands without the data of locales, which would add a tenth to each", () => {
    const refuse = "Intl = Number.prototype.toLocaleString = String.prototype.localeCompare = undefined";
    const args = ["--import", `data:text/javascript,${refuse}`, join(distDir, "main.js"), "--help"];
    const { status, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
    assert.equal(status, 0, stderr);
  });

  test("loads a server's parts with the daemon, so an agent can become a server after an upgrade has replaced its files", () => {
    const daemon = files.find(({ sources }) => containing(sources, "src/daemon/run-node.ts").length > 0);
    assert.notDeepEqual(
      containing([...sourcesLoadedBy(files, daemon?.name ?? "")], "src/daemon/server/run-server.ts"),
      [],
    );
  });

  test("contains all files that the page of the web console loads", () => {
    const page = readFileSync(join(distDir, "web", "index.html"), "utf8");
    for (const [, name = ""] of page.matchAll(/(?:src|href)="\/([^"]+)"/g))
      assert.ok(existsSync(join(distDir, "web", name)), name);
  });

  test("contains the library for S3 only in the worker of backups", () => {
    const withLibrary = files.filter(({ sources }) => containing(sources, "@aws-sdk/").length > 0);
    assert.deepEqual(
      withLibrary.map(({ name }) => name),
      ["backup-worker.js"],
    );
  });

  test("contains the library for ACME only in the worker of orders", () => {
    const withLibrary = files.filter(({ sources }) => containing(sources, "acme-client/").length > 0);
    assert.deepEqual(
      withLibrary.map(({ name }) => name),
      ["acme-worker.js"],
    );
  });

  test("contains only packages whose licences the Debian package can quote", () => {
    const text = renderLicences(listBundledParts(files.flatMap(({ sources }) => sources)));
    assert.match(text, /^acme-client \d/m);
    assert.doesNotMatch(text, /GENERAL PUBLIC LICENSE/);
  });

  test("contains the guardian as a program without packages or parts of the daemon", () => {
    const loaded = [...sourcesLoadedBy(files, "guardian.js")];
    assert.notDeepEqual(containing(loaded, "src/guardian/"), []);
    for (const heavy of ["node_modules/", "src/daemon/", "src/api/"]) {
      assert.deepEqual(containing(loaded, heavy), []);
    }
  });
});

test("the npm package only needs the pinned Node.js", () => {
  const manifest = JSON.parse(readFileSync(join(repositoryDir, "package.json"), "utf8")) as {
    version: string;
    files: string[];
  };
  for (const name of ["package.json", ...manifest.files.filter((file) => file !== "dist")]) {
    if (existsSync(join(repositoryDir, name)))
      cpSync(join(repositoryDir, name), join(packageDir, name), { recursive: true });
  }
  const packed = spawnSync("npm", ["pack", "--ignore-scripts", "--silent"], { cwd: packageDir, encoding: "utf8" });
  assert.equal(packed.status, 0, packed.stderr);

  const modulesDir = join(workDir, "project", "node_modules");
  mkdirSync(join(modulesDir, "blixard"), { recursive: true });
  const archive = join(packageDir, packed.stdout.trim());
  const unpacked = spawnSync("tar", ["-xzf", archive, "--strip-components=1", "-C", join(modulesDir, "blixard")]);
  assert.equal(unpacked.status, 0, String(unpacked.stderr));
  const nodePackage = dirname(dirname(realpathSync(join(repositoryDir, "node_modules", ".bin", "node"))));
  symlinkSync(nodePackage, join(modulesDir, `node-linux-${process.arch}`));
  mkdirSync(join(modulesDir, ".bin"));
  symlinkSync("../blixard/bin/blixard", join(modulesDir, ".bin", "blixard"));

  const result = spawnSync(join(modulesDir, ".bin", "blixard"), ["--version"], { cwd: "/", encoding: "utf8" });
  assert.equal(result.status, 0, result.stderr);
  assert.ok(result.stdout.includes(manifest.version), result.stdout);
});

function containing(sources: string[], part: string): string[] {
  return sources.filter((source) => source.includes(part));
}
