/** Commands and files in a guest, for tests that only look at the result. */
import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import type { GuestChannel, GuestCommand, GuestProcess, GuestProcessExit } from "#runtime/guest-channel.ts";

const never = new AbortController().signal;

export interface CommandResult {
  readonly stdout: string;
  readonly stderr: string;
  readonly exit: GuestProcessExit;
}

export async function resultOf(process: GuestProcess): Promise<CommandResult> {
  const [stdout, stderr, exit] = await Promise.all([text(process.stdout), text(process.stderr), process.exit]);
  return { stdout, stderr, exit };
}

export function startScript(
  guest: Pick<GuestChannel, "run">,
  script: string,
  more: Partial<GuestCommand> = {},
): Promise<GuestProcess> {
  return guest.run({ argv: ["sh", "-c", script], ...more }, never);
}

/** @throws if the script fails */
export async function outputOf(
  guest: Pick<GuestChannel, "run">,
  script: string,
  more: Partial<GuestCommand> = {},
): Promise<string> {
  const { stdout, stderr, exit } = await resultOf(await startScript(guest, script, more));
  if (exit.kind === "exited" && exit.code === 0) return stdout;
  throw new Error(`${script}: ${JSON.stringify(exit)}: ${stdout}${stderr}`);
}

/** The first line of a command that goes on. The rest of its output is dropped. */
export function firstLineOf({ stdout }: GuestProcess): Promise<string> {
  return new Promise((resolve) => stdout.once("data", (chunk: Buffer) => resolve(chunk.toString().trim())));
}

export async function* piecesOf(content: Uint8Array, sizeBytes = 2 ** 16): AsyncGenerator<Uint8Array> {
  for (let start = 0; start < content.length; start += sizeBytes) yield content.subarray(start, start + sizeBytes);
}

export async function contentOf(guest: Pick<GuestChannel, "files">, path: string): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(guest.files().read(path, never)));
}

export const COUNT = "i=0; while :; do echo $((i += 1)); done";

/** Checks that the output counts from 1 on, while it arrives. */
export function followCount(output: AsyncIterable<Buffer>): { readonly last: number; readonly ended: Promise<void> } {
  const progress = { last: 0, ended: Promise.resolve() };
  progress.ended = (async () => {
    let rest = "";
    for await (const chunk of output) {
      const lines = (rest + chunk.toString()).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) assert.equal(Number(line), ++progress.last);
    }
  })();
  return progress;
}
