import assert from "node:assert/strict";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test } from "node:test";
import { ensureGuardian } from "./ensure-guardian.ts";
import { readFirstMessage } from "./guardian-client.ts";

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

test("a start report that is too long is refused, with or without its end", async () => {
  for (const end of ["", '"}\n']) {
    const output = Readable.from([Buffer.from(`{"result":"${"a".repeat(2 ** 16)}${end}`)]);
    await assert.rejects(readFirstMessage(output, 60_000), { code: "GUARDIAN_UNAVAILABLE", message: /too long/ });
  }
});
