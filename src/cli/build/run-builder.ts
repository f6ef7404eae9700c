/** Runs one command of the user's builder. */
import { BlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import type { Environment } from "#config/paths.ts";
import { runUserProgram, type UserProgramOptions } from "#process/user-program.ts";
import type { CommandContext } from "../context.ts";
import type { Builder } from "./builder-arguments.ts";

const MAXIMUM_ANSWER_BYTES = 64 * 1024;
/** The reason for a failure is within this many characters of the end of the output. */
const REASON_LENGTH = 4096;
const SHORT_NAME = /short-name .* did not resolve/;
const HINT_FOR_SHORT_NAMES =
  'This builder searches no registry for a short name. Write the whole name after FROM, such as docker.io/library/nginx, or put the line `unqualified-search-registries = ["docker.io"]` at the top of /etc/containers/registries.conf.';

export interface BuilderCall extends Pick<UserProgramOptions, "input" | "readResult"> {
  /** They are added to those of the shell. */
  readonly variables?: Environment;
}

/** Its output goes to stderr, because stdout may be JSON. @throws BlixardError IMAGE_INVALID */
export async function runBuilder(
  { io, signal }: CommandContext,
  builder: Builder,
  args: readonly string[],
  { variables, ...streams }: BuilderCall = {},
): Promise<void> {
  const environment = {
    // An attestation has the time of its build, so each build would have another ID.
    BUILDX_NO_DEFAULT_ATTESTATIONS: "1",
    ...io.environment,
    ...variables,
    // Podman's own format has no HEALTHCHECK, and Podman is often installed under the name `docker`.
    BUILDAH_FORMAT: "docker",
  };
  let lastOutput = "";
  const onOutput = (data: Buffer): void => {
    lastOutput = `${lastOutput}${data.toString()}`.slice(-REASON_LENGTH);
    void io.stderr.write(data).catch(() => undefined);
  };
  if ((await runUserProgram(builder, args, { ...streams, environment, signal, onOutput })) === "succeeded") return;
  const hint = SHORT_NAME.test(lastOutput) ? HINT_FOR_SHORT_NAMES : "Its output above says why.";
  throw builderFailed(`\`${builder} ${args[0]}\` has failed`, `${hint} Nothing was changed.`);
}

export interface BuilderAnswer {
  readonly outcome: Awaited<ReturnType<typeof runUserProgram>>;
  /** It is empty after a failure. */
  readonly text: string;
  /** The last line of the standard error. */
  readonly complaint: string;
}

/** Prints nothing. */
export async function askBuilder(
  { io: { environment }, signal }: CommandContext,
  builder: Builder,
  args: readonly string[],
): Promise<BuilderAnswer> {
  const [stdout, stderr] = [new LimitedBuffer(MAXIMUM_ANSWER_BYTES), new LimitedBuffer(MAXIMUM_ANSWER_BYTES)];
  const outcome = await runUserProgram(builder, args, {
    environment,
    signal,
    onOutput: (data) => stderr.add(data),
    readResult: (output) => output.forEach((data: Buffer) => stdout.add(data)),
  });
  const complaint = stderr.bytes.toString().trim().split("\n").at(-1)?.trim() ?? "";
  return { outcome, text: outcome === "succeeded" ? stdout.bytes.toString() : "", complaint };
}

export function builderFailed(message: string, hint: string): BlixardError {
  return new BlixardError("IMAGE_INVALID", message, { field: "build", hint });
}
