/**
 * What the command does differently on macOS and Windows. The platform is pretended for the whole process, so this file
 * must not share one. The file system and the programs are still those of Linux.
 */
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import path, { join, win32 } from "node:path";
import { test, type TestContext } from "node:test";
import { create } from "@bufbuild/protobuf";
import { findNode } from "#cli/client/find-node.ts";
import { openLocalFolder } from "#cli/local-files.ts";
import { findCredentials } from "#cli/registry/credentials.ts";
import { resolveSource } from "#cli/registry/image-name.ts";
import { runCli } from "#cli/run-cli.ts";
import { downloadFiles } from "#cli/vm/download-files.ts";
import { readMount } from "#cli/vm/read-mount.ts";
import { parseCopyPath } from "#cli/vm/vm-ssh.ts";
import { FileEntrySchema, FileKind } from "#gen/api/blixard/v1/guest_pb.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";

/** Resolves with a new folder. */
async function pretend(context: TestContext, platform: NodeJS.Platform): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), "blixard-system-"));
  Object.defineProperty(process, "platform", { value: platform });
  context.after(async () => {
    Object.defineProperty(process, "platform", { value: "linux" });
    await rm(folder, { recursive: true });
  });
  return folder;
}

/** An entry with a target is a link. Resolves with the paths that were left out. */
async function copyOut(target: string, entries: readonly (readonly [string, string?])[], keepsAllLinks: boolean) {
  async function* responses() {
    yield { event: { case: "entry", value: create(FileEntrySchema, { kind: FileKind.DIRECTORY }) } } as const;
    for (const [name, link] of entries) {
      const kind = link !== undefined ? FileKind.LINK : name.endsWith("dir") ? FileKind.DIRECTORY : FileKind.FILE;
      yield {
        event: { case: "entry", value: create(FileEntrySchema, { path: name, kind, target: link ?? "" }) },
      } as const;
      if (kind === FileKind.FILE) yield { event: { case: "data", value: Buffer.from("sent") } } as const;
    }
  }
  const leftOut: string[] = [];
  const onFailure = async (name: string): Promise<void> => void leftOut.push(name);
  const onOutsideLink = keepsAllLinks ? undefined : onFailure;
  await downloadFiles(responses(), { target, stdout: new FakeCliIo().stdout, name: "copy", onFailure, onOutsideLink });
  return leftOut;
}

test("on macOS, a copy from a guest arrives, and no link leads it elsewhere", async (context) => {
  const folder = await pretend(context, "darwin");
  const outside = join(folder, "outside");
  await mkdir(outside);
  const entries = [["dir"], ["dir/a"], ["out-dir", outside], ["out-dir"], ["out-dir/b"]] as const;
  assert.deepEqual(await copyOut(folder, entries, true), ["out-dir", "out-dir/b"]);
  assert.equal(await readFile(join(folder, "copy/dir/a"), "utf8"), "sent");
  assert.deepEqual(await readdir(outside), []);

  await symlink("dir/a", join(folder, "copy/link"));
  await using copy = await openLocalFolder(join(folder, "copy"));
  for (const name of ["link", "out-dir/b"]) await assert.rejects(copy.openFile(name), /is a symbolic link/);
  await assert.rejects(copy.openFile("../copy/dir/a"), /such a name/);
});

test("on Windows, a copy leaves out the names that would mean something else there", async (context) => {
  const folder = await pretend(context, "win32");
  const names = ["..\\..\\a", "C:a", "a:stream", "NUL", "com1.txt", "a.", "a "];
  const entries = [
    ...names.map((name) => [name] as const),
    ["up", "..\\.."],
    ["drive", "C:/"],
    ["console.txt"],
  ] as const;
  assert.deepEqual(await copyOut(folder, entries, false), [...names, "up", "drive"]);
  assert.deepEqual(await readdir(join(folder, "copy")), ["console.txt"]);
});

test("on Windows, a drive is neither a VM nor the end of a path, and files can be run in the guest", async (context) => {
  const folder = await pretend(context, "win32");
  const places = ["C:\\site", "c:/site", ".\\a:b", "web:/srv", "web:a\\b"];
  assert.deepEqual(
    places.map((place) => parseCopyPath(place).vm),
    [undefined, undefined, undefined, "web", "web"],
  );
  await writeFile(join(folder, "start.sh"), "", { mode: 0o666 });
  assert.deepEqual(
    readMount(`${folder}:/srv`).entries.map(({ mode }) => mode),
    [0o755, 0o755],
  );

  const resolving = context.mock.method(path, "resolve", (...parts: string[]) => win32.resolve(...parts));
  syncBuiltinESMExports();
  const sources = ["app.tar", "D:\\app.tar", "oci:out:v1", "oci:D:/out:v1"].map((each) =>
    resolveSource("C:\\shop", each),
  );
  resolving.mock.restore();
  syncBuiltinESMExports();
  assert.deepEqual(sources, ["C:\\shop\\app.tar", "D:\\app.tar", "oci:C:\\shop\\out:v1", "oci:D:\\out:v1"]);
});

test("what needs Linux is refused with another way", async (context) => {
  const HOME = await pretend(context, "win32");
  await assert.rejects(findNode({}, { environment: { HOME }, workingDirectory: HOME }), { hint: /blixard login/ });
  const io = new FakeCliIo({ environment: { HOME } });
  assert.notEqual(await runCli(["vm", "ssh", "web"], io), 0);
  assert.match(io.errors, /SSH into a guest needs Linux or macOS[^]*vm exec -t web/);
});

for (const [platform, ending] of [
  ["linux", ""],
  ["darwin", ""],
  ["win32", ".exe"],
] as const) {
  test(`on ${platform}, the login of Docker Desktop comes from its helper`, async (context) => {
    const HOME = await pretend(context, platform);
    const script = `#!/bin/sh\nread -r server\n[ "$1 $server" = "get ghcr.io" ] && echo '{"Username":"ada","Secret":"s"}'\n`;
    await writeFile(join(HOME, `docker-credential-desktop${ending}`), script, { mode: 0o755 });
    await writeFile(join(HOME, "config.json"), '{"auths":{"ghcr.io":{}},"credsStore":"desktop"}');
    // Only Linux has the program that ends a child with its parent.
    const environment = { HOME, DOCKER_CONFIG: HOME, PATH: platform === "linux" ? `${HOME}:/usr/bin` : HOME };
    const find = async (registry: string) =>
      (await findCredentials({ registry, repository: "app", reference: "v1" }, undefined, environment)).credentials;
    assert.deepEqual(await find("ghcr.io"), { username: "ada", password: "s", identityToken: undefined });
    assert.equal(await find("quay.io"), undefined);
  });
}
