import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { BlixardError, toBlixardError, withContext } from "./errors.ts";
import { explainSystemError } from "./system-error.ts";

const systemError = (code: string): Error =>
  Object.assign(new Error(`${code}: it failed`), { code, syscall: "write", errno: -1 });

test("errors of the operating system are not reported as defects of the program", () => {
  for (const [code, expected] of [
    ["ENOSPC", "DISK_FULL"],
    ["EMFILE", "RESOURCES_EXHAUSTED"],
    ["EAGAIN", "RESOURCES_EXHAUSTED"],
    ["EROFS", "FILE_UNUSABLE"],
  ] as const) {
    const raw = systemError(code);
    for (const error of [raw, toBlixardError(raw), withContext(raw, "cannot save"), new Error("x", { cause: raw })]) {
      const explained = explainSystemError(error);
      assert.equal(explained?.code, expected);
      assert.match(explained.hint ?? "", /^[A-Z].*\.$/);
    }
  }
});

test("an unusable file is named", async () => {
  const error: unknown = await readFile("/dev/null/x").catch((thrown: unknown) => thrown);
  assert.match(explainSystemError(error)?.hint ?? "", /^Check \/dev\/null\/x: /);
});

test("other errors stay as they are", () => {
  const known = new BlixardError("VM_NOT_FOUND", "there is no VM", { cause: systemError("ENOSPC") });
  for (const error of [known, new TypeError("x is undefined"), systemError("ESRCH"), undefined]) {
    assert.equal(explainSystemError(error), undefined);
  }
});
