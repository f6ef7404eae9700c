/** Connects a guest's serial console to a bidirectional stream. */
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { MachineConsole } from "#runtime/runtime.ts";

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
  const input = requests[Symbol.asyncIterator]();
  const first = await input.next();
  const { message, project = "" } = first.done === true ? {} : first.value;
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
async function forwardInput(input: AsyncIterator<ConsoleRequest>, console: MachineConsole): Promise<void> {
  for (;;) {
    const next = await input.next();
    if (next.done === true) return;
    const data = next.value.message.value;
    if (typeof data !== "object") {
      throw new BlixardError("INVALID_ARGUMENT", "only the first message names a VM", { hint: "Send input." });
    }
    if (data.length > MAXIMUM_INPUT_BYTES) {
      throw new BlixardError("REQUEST_TOO_LARGE", `${data.length} bytes of input in one message are too many`, {
        field: "input",
        hint: `Send at most ${MAXIMUM_INPUT_BYTES} bytes in one message.`,
      });
    }
    await console.write(data);
  }
}
