import assert from "node:assert/strict";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ensureGuardian } from "./ensure-guardian.ts";

test("if the guardian ends before it is ready, the error names the file with the reason", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-guardian-"));
  const ensuring = ensureGuardian({
    stateDir: folder.path,
    socketPath: join(folder.path, "guardian.sock"),
    program: { entryPath: join(folder.path, "missing.js") },
    onExited: () => undefined,
    timeoutMs: 0,
  });
  await assert.rejects(ensuring, { message: "the guardian did not start", hint: /guardian\.stderr/ });
});
