/** Reads the version of QEMU, and checks that it is new enough. */
import { stat } from "node:fs/promises";
import { BlixardError } from "#base/errors.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";

// The first with `-netdev stream`, and what Debian 12 has.
const MINIMUM = [7, 2] as const;
const TIMEOUT_MS = 10_000;

/**
 * Returns a function that reads the version. An upgrade may replace the program while the node runs, so the function
 * reads it again when the file has changed.
 * @throws BlixardError TOOL_TOO_OLD, TOOL_MISSING if it is another program; errors of `runCommandOrThrow`
 */
export function createVersionReader(qemuPath: string): () => Promise<string> {
  let known: { readonly file: string; readonly version: string } | undefined;
  return async () => {
    const { ino, ctimeMs } = (await stat(qemuPath).catch(() => undefined)) ?? {};
    const file = `${ino} ${ctimeMs}`;
    if (known?.file !== file) known = { file, version: await readQemuVersion(qemuPath) };
    return known.version;
  };
}

async function readQemuVersion(qemuPath: string): Promise<string> {
  const text = await runCommandOrThrow({ command: qemuPath, args: ["--version"], timeoutMs: TIMEOUT_MS });
  return parseQemuVersion(text);
}

/** Parses a line such as "QEMU emulator version 7.2.22 (Debian …)". */
export function parseQemuVersion(text: string): string {
  const match = /version (\d+)\.(\d+)(\.\d+)?/.exec(text);
  if (match === null) {
    const message = `the program for QEMU does not report a version: ${text.trim().slice(0, 100)}`;
    throw new BlixardError("TOOL_MISSING", message, {
      hint: "Install the Debian package qemu-system-x86, or correct runtime.qemu_binary.",
    });
  }
  const [, major = "0", minor = "0", patch = ""] = match;
  const version = `${major}.${minor}${patch}`;
  const [wantedMajor, wantedMinor] = MINIMUM;
  const isOld = Number(major) < wantedMajor || (Number(major) === wantedMajor && Number(minor) < wantedMinor);
  if (!isOld) return version;
  throw new BlixardError("TOOL_TOO_OLD", `QEMU ${version} is older than ${MINIMUM.join(".")}`, {
    hint: "Install a newer version of qemu-system-x86, for example from Debian 12.",
  });
}
