/** Connects this process to a channel of a guest, for `vm console` and `vm ssh-proxy`. */
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import type { CommandContext } from "../context.ts";

const MAXIMUM_PIECE_BYTES = 32 * 1024;

/** @param readInput may call `leave`, which ends the connection without an error */
export async function connectChannel(
  { node, io, signal }: CommandContext,
  method: "attachVmConsole" | "connectVmSsh",
  vm: string,
  readInput: (leave: () => void) => AsyncIterable<Uint8Array>,
): Promise<void> {
  const vms = await node.client(VmService);
  const left = new AbortController();
  const input = readInput(() => left.abort());
  const options = { signal: AbortSignal.any([signal, left.signal]), timeoutMs: 0 };
  try {
    for await (const { output } of vms[method](channelRequests(vm, input), options)) await io.stdout.write(output);
  } catch (error) {
    if (!left.signal.aborted) throw error;
  }
}

async function* channelRequests(vm: string, input: AsyncIterable<Uint8Array>) {
  yield { message: { case: "vm", value: vm } } as const;
  for await (const data of input) {
    for (let offset = 0; offset < data.length; offset += MAXIMUM_PIECE_BYTES) {
      const value = Uint8Array.from(data.subarray(offset, offset + MAXIMUM_PIECE_BYTES));
      yield { message: { case: "input", value } } as const;
    }
  }
}
