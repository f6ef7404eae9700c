/** Finds the builder that the user has. */
import { BlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { runUserProgram } from "#process/user-program.ts";
import type { CommandContext } from "../context.ts";
import { printable } from "../output/text.ts";
import { usageError } from "../usage-error.ts";
import { type Builder, builders } from "./builder-arguments.ts";

const VARIABLE = "BLIXARD_BUILDER";
const MAXIMUM_OUTPUT_BYTES = 64 * 1024;
const INSTALL =
  "Install Docker, Podman or buildah, on Debian with `sudo apt install podman`. Or build the image elsewhere, and name it with `source` (in a Compose file: `image`).";

/** Docker's client is often installed without an engine that runs, so each is asked. @throws BlixardError TOOL_MISSING, USAGE */
export async function findBuilder({ io: { environment }, signal }: CommandContext): Promise<Builder> {
  const chosen = environment[VARIABLE]?.trim() ?? "";
  const candidates = builders.filter((builder) => chosen === "" || builder === chosen);
  if (candidates.length === 0) usageError(`${VARIABLE} names no builder`, `Use one of ${builders.join(", ")}.`);
  const failures: string[] = [];
  for (const builder of candidates) {
    const output = new LimitedBuffer(MAXIMUM_OUTPUT_BYTES);
    const onOutput = (data: Buffer): void => output.add(data);
    const question = builder === "docker" ? ["version", "--format={{.Server.Version}}"] : ["info"];
    const outcome = await runUserProgram(builder, question, { environment, signal, onOutput });
    if (outcome === "succeeded") return builder;
    const lastLine = output.bytes.toString().trim().split("\n").at(-1) ?? "";
    if (outcome === "failed") failures.push(`${builder} does not work (${printable(lastLine.trim())})`);
  }
  const why = failures.join(", and ") || (chosen === "" ? "no builder is installed" : `${chosen} is not installed`);
  throw new BlixardError("TOOL_MISSING", `it cannot be built: ${why}`, {
    field: "build",
    hint:
      failures.length === 0
        ? INSTALL
        : "Start or repair that builder, or install another one: Docker, Podman or buildah.",
  });
}
