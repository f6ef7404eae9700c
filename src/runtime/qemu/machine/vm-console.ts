/** Serial console of one instance, with output and input. */
import { addAbortListener, once } from "node:events";
import type { GuardianClient, OpenSerialOptions, SerialStream } from "#guardian/guardian-client.ts";
import { BlixardError } from "#base/errors.ts";
import type { MachineConsole } from "../../runtime.ts";

export interface OpenConsoleOptions extends Required<OpenSerialOptions> {
  readonly client: GuardianClient;
  /** The output of a container's program has passed no terminal, so its lines lack carriage returns. */
  readonly addsReturns: boolean;
  readonly signal: AbortSignal;
}

/** @throws BlixardError GUARDIAN_UNAVAILABLE */
export async function openConsole(options: OpenConsoleOptions): Promise<MachineConsole> {
  const { client, vmId, instanceId, logDir, signal } = options;
  signal.throwIfAborted();
  const stream = await client.openSerial({ vmId, logDir, instanceId });
  const { socket } = stream;
  const listener = addAbortListener(signal, () => socket.destroy());
  socket.once("close", () => listener[Symbol.dispose]());
  return {
    output: readOutput(stream, options.addsReturns),
    async write(data) {
      if (!socket.writable || socket.readableEnded) {
        throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the guest of this console is gone");
      }
      if (!socket.write(data)) await Promise.race([once(socket, "drain"), once(socket, "close")]);
    },
    [Symbol.asyncDispose]: async () => void socket.destroy(),
  };
}

function withReturns(data: Uint8Array): Buffer {
  return Buffer.from(Buffer.from(data).toString("latin1").replace(/\r?\n/g, "\r\n"), "latin1");
}

/** Ends with the guest or the connection. */
async function* readOutput({ frames, socket }: SerialStream, addsReturns: boolean): AsyncGenerator<Uint8Array> {
  try {
    for await (const frame of frames) yield addsReturns ? withReturns(frame.data) : frame.data;
  } catch (error) {
    if (!socket.destroyed) throw error;
  } finally {
    socket.destroy();
  }
}
