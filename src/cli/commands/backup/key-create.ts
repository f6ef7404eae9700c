/** `blixard backup key create` */
import { randomBytes } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { MINIMUM_KEY_BYTES } from "#model/backup/archive.ts";
import { defineCommand } from "../../command.ts";
import { printable } from "../../output/text.ts";

export const backupKeyCreate = defineCommand({
  description: "Keep a copy of the key outside the cluster. Without it, nobody can restore the backups.",
  arguments: { file: { description: "File to write. It must not exist.", complete: "file" } },
  options: {},
  examples: [{ command: "blixard backup key create backup.key", explanation: "Make a key for a new target" }],
  async run({ io, printer }, { file }) {
    const key = `${randomBytes(MINIMUM_KEY_BYTES).toString("base64url")}\n`;
    try {
      await writeFile(resolve(io.workingDirectory, file), key, { flag: "wx", mode: 0o600, flush: true });
    } catch (cause) {
      const hint =
        systemCodeOf(cause) === "EEXIST"
          ? "Choose another name. Backups may need the key in this file."
          : "Check that its folder exists, and that you may write to it.";
      throw new BlixardError("FILE_UNUSABLE", `${file} cannot be created`, { cause, hint });
    }
    await printer.lines([
      printable(`${file} has a new key. Keep a copy outside the cluster: no restore works without it.`),
    ]);
  },
});
