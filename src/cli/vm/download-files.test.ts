import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdir, mkdtempDisposable, readdir, readFile, stat, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { FileKind, type ReadFilesResponse, ReadFilesResponseSchema } from "#gen/api/blixard/v1/guest_pb.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { ACL, getAttribute, setAttribute } from "#test/support/file-attributes.ts";
import { downloadFiles } from "./download-files.ts";

type Event = NonNullable<MessageInitShape<typeof ReadFilesResponseSchema>["event"]>;

const folder = (path: string): Event => ({ case: "entry", value: { path, kind: FileKind.DIRECTORY, mode: 0o755 } });
const link = (path: string, target: string): Event => ({ case: "entry", value: { path, kind: FileKind.LINK, target } });
const file = (path: string, mode = 0o644): Event[] => [
  { case: "entry", value: { path, kind: FileKind.FILE, mode } },
  { case: "data", value: Buffer.from("from the guest") },
];

interface Options {
  readonly failure?: Error;
  readonly name?: string;
  readonly keepsAllLinks?: boolean;
}

/** Resolves with the paths that were left out. */
async function download(
  target: string,
  events: readonly Event[],
  { failure, name = ".", keepsAllLinks = true }: Options = {},
): Promise<string[]> {
  async function* responses(): AsyncGenerator<ReadFilesResponse> {
    for (const event of events) yield create(ReadFilesResponseSchema, { event });
    if (failure !== undefined) throw failure;
  }
  const leftOut: string[] = [];
  const onFailure = async (path: string) => void leftOut.push(path);
  await downloadFiles(responses(), {
    target,
    stdout: new FakeCliIo().stdout,
    name,
    onFailure,
    onOutsideLink: keepsAllLinks ? undefined : onFailure,
  });
  return leftOut;
}

test("a guest writes nothing outside the copy, by names or by links, and sets no special permissions", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-copy-"));
  const [copy, outside] = [join(directory.path, "copy"), join(directory.path, "outside")];
  await Promise.all([mkdir(copy), mkdir(outside)]);
  await writeFile(join(outside, "kept"), "mine");
  await symlink(outside, join(copy, "earlier"));
  const leftOut = await download(copy, [
    folder(""),
    ...file("../outside/a"),
    ...file(join(outside, "b")),
    link("out", outside),
    ...file("out/c"),
    folder("out"),
    ...file("out/d"),
    folder("earlier"),
    ...file("earlier/e"),
    link("replaced", join(outside, "kept")),
    ...file("replaced", 0o6755),
    { case: "entry", value: { path: "device", kind: FileKind.OTHER } },
  ]);
  const refused = ["../outside/a", join(outside, "b"), "out/c", "out", "out/d", "earlier", "earlier/e", "device"];
  assert.deepEqual(leftOut, refused);
  assert.deepEqual([await readdir(outside), await readFile(join(outside, "kept"), "utf8")], [["kept"], "mine"]);
  assert.deepEqual((await readdir(copy)).toSorted(), ["earlier", "out", "replaced"]);
  assert.equal((await stat(join(copy, "replaced"))).mode & 0o7000, 0);
});

test("a later copy does not follow a link that has its name out of the target", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-copy-"));
  const [copy, outside] = [join(directory.path, "copy"), join(directory.path, "outside")];
  await mkdir(outside);
  await writeFile(join(outside, "kept"), "mine");
  await download(copy, [
    folder(""),
    link("notes", join(outside, "kept")),
    link("site", outside),
    link("log", "/dev/null"),
  ]);
  for (const name of ["notes", "log"])
    await assert.rejects(download(copy, file(""), { name }), /is a link that a guest/);
  await assert.rejects(download(copy, [folder(""), ...file("page")], { name: "site" }), { code: "FILE_UNUSABLE" });
  assert.deepEqual([await readdir(outside), await readFile(join(outside, "kept"), "utf8")], [["kept"], "mine"]);
});

test("a file that the user copies into a folder is written through a link or a hard link there", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-copy-"));
  const shell = (line: string) => execFileSync("sh", ["-ec", line], { cwd: directory.path, encoding: "utf8" });
  shell("mkdir real; touch real/soft real/hard; ln -s real/soft; ln real/hard");
  for (const name of ["soft", "hard"]) {
    await download(directory.path, file(""), { name });
    assert.equal(shell(`cat real/${name}`), "from the guest");
  }
  shell("chmod 777 .");
  await assert.rejects(download(directory.path, file(""), { name: "soft" }), /another user may have made/);
});

test("a copy brings no link that leads out of it", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-copy-"));
  const inside = [link("a/up", ".."), link("a/near", "./../b/c"), link("here", ".")];
  const outside = [link("etc", "/etc"), link("up", ".."), link("a/far", "../../x"), link("a/detour", "up/..")];
  const leftOut = await download(directory.path, [folder(""), folder("a"), ...inside, ...outside], {
    keepsAllLinks: false,
  });
  assert.deepEqual(leftOut, ["etc", "up", "a/far", "a/detour"]);
  assert.deepEqual((await readdir(join(directory.path, "a"))).toSorted(), ["near", "up"]);
});

test("a file that does not arrive completely leaves the old one, and a complete one keeps its permissions", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-copy-"));
  const target = join(directory.path, "notes");
  await writeFile(target, "old", { mode: 0o600 });
  await assert.rejects(download(target, file(""), { failure: new Error("cut off") }), /cut off/);
  const failure: Event = { case: "failure", value: { path: "notes", message: "input/output error" } };
  assert.deepEqual(await download(directory.path, [folder(""), ...file("notes"), failure]), ["notes"]);
  assert.deepEqual([await readdir(directory.path), await readFile(target, "utf8")], [["notes"], "old"]);
  await download(target, file(""));
  assert.deepEqual([await readFile(target, "utf8"), (await stat(target)).mode & 0o777], ["from the guest", 0o600]);
});

test("a guest neither writes into a pipe or a hard link in the target folder, nor replaces the pipe", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-copy-"));
  const shell = (line: string) => execFileSync("sh", ["-ec", line], { cwd: directory.path, encoding: "utf8" });
  shell("mkdir copy; mkfifo copy/pipe; echo mine >kept; ln kept copy/hard");
  assert.deepEqual(await download(join(directory.path, "copy"), [folder(""), ...file("pipe"), ...file("hard")]), [
    "pipe",
  ]);
  assert.equal(shell("test -p copy/pipe; cat kept copy/hard"), "mine\nfrom the guest");
});

test("a file that is replaced in a folder keeps its ACL", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-copy-"));
  const path = join(directory.path, "shared");
  await writeFile(path, "mine");
  setAttribute(path, "system.posix_acl_access", ACL);
  await download(directory.path, [folder(""), ...file("shared")]);
  assert.deepEqual(
    [await readFile(path, "utf8"), getAttribute(path, "system.posix_acl_access")],
    ["from the guest", ACL],
  );
});

test("names that are not UTF-8 keep their bytes, and stay apart", async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-copy-"));
  const raw = (path: string, kind: FileKind, target = ""): Event => ({
    case: "entry",
    value: { kind, rawPath: Buffer.from(path, "latin1"), rawTarget: Buffer.from(target, "latin1") },
  });
  const entries = [raw("é", FileKind.DIRECTORY), raw("é/è", FileKind.FILE), raw("é/ê", FileKind.LINK, "è")];
  assert.deepEqual(await download(directory.path, [folder(""), ...entries]), []);
  const inside = (name: string): Buffer => Buffer.from(join(directory.path, "é", name), "latin1");
  assert.deepEqual((await readdir(inside(""), "latin1")).toSorted(), ["è", "ê"]);
  assert.ok((await stat(inside("ê"))).isFile());
});
