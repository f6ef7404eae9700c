/** What `vm console` and `vm ssh-proxy` send to a guest: first the name of the VM, then their input. */

export interface ChannelRequest {
  readonly message:
    | { readonly case: "vm"; readonly value: string }
    | { readonly case: "input"; readonly value: Uint8Array<ArrayBuffer> };
}

const MAXIMUM_PIECE_BYTES = 32 * 1024;

export async function* channelRequests(vm: string, input: AsyncIterable<Uint8Array>): AsyncGenerator<ChannelRequest> {
  yield { message: { case: "vm", value: vm } };
  for await (const data of input) {
    for (let offset = 0; offset < data.length; offset += MAXIMUM_PIECE_BYTES) {
      const value = Uint8Array.from(data.subarray(offset, offset + MAXIMUM_PIECE_BYTES));
      yield { message: { case: "input", value } };
    }
  }
}
