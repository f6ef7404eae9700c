import assert from "node:assert/strict";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { checkRunDirectory, checkRuntimeBase, makeRunDirectory } from "./run-directory.ts";

const parent = mkdtempSync(join(tmpdir(), "blixard-run-"));
after(() => rmSync(parent, { recursive: true }));
const owner = statSync(parent).uid;
const stranger = owner + 1;

/** An error of the configuration that names what is wrong. */
const naming = (path: string) => (error: unknown) =>
  error instanceof BlixardError &&
  error.code === "CONFIG_INVALID" &&
  error.message.includes(path) &&
  error.hint !== undefined;

test("a runtime directory that is missing, or another user's after `su`, is an error that names it", () => {
  const missing = join(parent, "missing");
  for (const base of [missing, parent]) {
    const environment = { XDG_RUNTIME_DIR: base };
    assert.throws(() => checkRuntimeBase(environment, stranger), naming(base));
    assert.throws(() => makeRunDirectory(undefined, "/data", environment, stranger), naming(base));
  }
  checkRuntimeBase({}, stranger);
  checkRuntimeBase({ XDG_RUNTIME_DIR: missing }, 0);
  checkRuntimeBase({ XDG_RUNTIME_DIR: missing, BLIXARD_NODE__RUN_DIR: "/elsewhere" }, stranger);
});

test("a run directory that another user could have created or changed is refused", () => {
  const open = join(parent, "open");
  mkdirSync(open);
  chmodSync(open, 0o777);
  assert.throws(() => checkRunDirectory(open, stranger), naming(open));
  chmodSync(open, 0o711);
  const link = join(parent, "link");
  symlinkSync(open, link);
  assert.throws(() => checkRunDirectory(link, stranger), naming(link));
  const file = join(parent, "file");
  writeFileSync(file, "");
  assert.throws(() => makeRunDirectory(file, "/data", {}, stranger), naming(file));
  assert.throws(() => makeRunDirectory(file, "/data", {}, 0), naming(file));
  checkRunDirectory(join(parent, "absent", "run"), stranger);
});

test("a node creates its run directory, which others can traverse but not write to", () => {
  const run = makeRunDirectory(join(parent, "deep", "run"), "/data", {}, owner);
  assert.equal(statSync(run).mode & 0o777, 0o711);
  assert.equal(makeRunDirectory(run, "/data", {}, owner), run);
});
