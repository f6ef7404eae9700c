/** Runs the liveness check of a guest once, through its agent. So a kernel that hangs fails it too. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { withDeadline } from "#base/waiting.ts";
import { lastLineOf } from "#model/liveness/check-output.ts";
import type { LivenessSettings } from "#model/liveness/liveness.ts";
import { CHECK_USER_AGENT } from "#model/network/network.ts";
import type { GuestChannel } from "#runtime/guest-channel.ts";
import type { ProbeFailure } from "./count-failure.ts";

const MAXIMUM_OUTPUT_BYTES = 16 * 1024;

/** Resolves with undefined if the check has passed. */
export function probeGuest(
  guest: GuestChannel,
  settings: LivenessSettings,
  { clock, timeoutMs }: { readonly clock: Clock; readonly timeoutMs: number },
  stopped: AbortSignal,
): Promise<ProbeFailure | undefined> {
  const isCommand = settings.liveCommand !== "";
  return withDeadline(clock, timeoutMs, stopped, async (signal) => {
    try {
      const problem = await (isCommand ? runCommand : askPort)(guest, settings, signal);
      return problem === undefined ? undefined : { problem };
    } catch (error) {
      if (signal.aborted) {
        return { problem: isCommand ? "the command does not end" : `port ${settings.livePort} does not answer` };
      }
      if (!(error instanceof BlixardError)) throw error;
      const cannotRun = error.code === "GUEST_AGENT_MISSING" || error.code === "TOO_MANY_REQUESTS";
      return { problem: error.message, excuse: cannotRun ? "the check cannot run" : undefined };
    }
  });
}

async function askPort(guest: GuestChannel, { livePort: port, livePath }: LivenessSettings, signal: AbortSignal) {
  const headers = [`Host: localhost:${port}`, `User-Agent: ${CHECK_USER_AGENT}`, "Connection: close"];
  const request = livePath === "" ? "" : [`GET ${livePath} HTTP/1.1`, ...headers, "", ""].join("\r\n");
  const line = await guest.probe({ port, request }, signal);
  if (livePath === "") return undefined;
  const [, status] = /^HTTP\/1\.[01] (\d{3})\b/.exec(line) ?? [];
  if (status === undefined) return `port ${port} does not answer with HTTP`;
  return Number(status) < 400 ? undefined : `port ${port} answers with status ${status}`;
}

async function runCommand(guest: GuestChannel, { liveCommand }: LivenessSettings, signal: AbortSignal) {
  using command = await guest.run({ argv: ["sh", "-c", liveCommand] }, signal);
  command.stdin.end();
  const output = new LimitedBuffer(MAXIMUM_OUTPUT_BYTES);
  for (const stream of [command.stdout, command.stderr]) stream.on("data", (chunk: Buffer) => output.add(chunk));
  const exit = await command.exit;
  if (exit.kind === "killed") return `the command is killed by signal ${exit.signal}`;
  if (exit.code === 0) return undefined;
  const line = lastLineOf(guest.secretMask.apply(output.bytes).toString());
  return `the command ends with exit code ${exit.code}${line && ` (${line})`}`;
}
