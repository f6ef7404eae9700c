/** Connects a guest's serial console to a bidirectional stream. */
import { BlixardError } from "#base/errors.ts";
import { splitFirst } from "#base/streams.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { MachineConsole } from "#runtime/runtime.ts";
import { limitData } from "./streamed-requests.ts";

const MAXIMUM_INPUT_BYTES = 64 * 1024;

/** The first one names the VM. */
interface ConsoleRequest {
  /** Nodes name VMs by ID, and so no project. */
  readonly project?: string;
  readonly message: { readonly value?: string | Uint8Array | undefined };
}

/** @param open finds the VM by name or ID and connects to its console */
export async function* attachConsole(
  requests: AsyncIterable<ConsoleRequest>,
  signal: AbortSignal,
  open: (request: { readonly vm: string; readonly project: string }, signal: AbortSignal) => Promise<MachineConsole>,
): AsyncGenerator<{ output: Uint8Array }> {
  const { first, rest: input } = await splitFirst(requests);
  const { message, project = "" } = first ?? {};
  const vm = message?.value;
  if (typeof vm !== "string") {
    throw new BlixardError("INVALID_ARGUMENT", "the first message does not name the VM", {
      field: "vm",
      hint: "Send the VM's name first, then input.",
    });
  }
  // If the input fails, the output ends too.
  const failed = new AbortController();
  const until = AbortSignal.any([signal, failed.signal]);
  await using console = await open({ vm, project }, until);
  forwardInput(input, console).catch((error: unknown) => failed.abort(error));
  const output = console.output[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await unlessAborted(output.next(), until);
      if (next.done === true) return;
      yield { output: next.value };
    }
  } finally {
    output.return?.().catch(() => undefined);
  }
}

/** Ends when the caller closes its side. The output continues. */
async function forwardInput(input: AsyncIterable<ConsoleRequest>, console: MachineConsole): Promise<void> {
  for await (const { message } of input) {
    const data = message.value;
    if (typeof data !== "object") {
      throw new BlixardError("INVALID_ARGUMENT", "only the first message names a VM", { hint: "Send input." });
    }
    await console.write(limitData(data, "input", MAXIMUM_INPUT_BYTES));
  }
}
