import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { chmod, mkdtemp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createVersionReader, parseQemuVersion } from "./qemu-version.ts";

describe("QEMU's version", () => {
  it("is read from its output", () => {
    assert.equal(parseQemuVersion("QEMU emulator version 7.2.22 (Debian 1:7.2+dfsg-7+deb12u18)\n"), "7.2.22");
    assert.equal(parseQemuVersion("QEMU emulator version 10.0\n"), "10.0");
  });

  it("is that of the installed program, also after an upgrade", async () => {
    const directory = await mkdtemp(join(tmpdir(), "blixard-version-"));
    const program = join(directory, "qemu");
    const install = async (version: string): Promise<void> => {
      // As dpkg does it.
      await writeFile(`${program}.new`, `#!/bin/sh\necho read >>"$0.log"\necho QEMU emulator version ${version}\n`);
      await chmod(`${program}.new`, 0o755);
      await rename(`${program}.new`, program);
    };
    try {
      await install("7.2.22");
      const readVersion = createVersionReader(program);
      assert.deepEqual([await readVersion(), await readVersion()], ["7.2.22", "7.2.22"]);
      assert.equal(await readFile(`${program}.log`, "utf8"), "read\n", "the program ran once");
      await install("10.0.13");
      assert.equal(await readVersion(), "10.0.13");
    } finally {
      await rm(directory, { recursive: true });
    }
  });

  it("must be new enough", () => {
    assert.throws(() => parseQemuVersion("QEMU emulator version 6.2.0"), { code: "TOOL_TOO_OLD" });
    assert.throws(() => parseQemuVersion("QEMU emulator version 7.1.9"), { code: "TOOL_TOO_OLD" });
    assert.throws(() => parseQemuVersion("something else"), { code: "TOOL_MISSING" });
  });
});
