/** Logs, consoles and SSH connections of guests on any node: from this node's agent, or by a call to another node. */
import type { GuestSave, MachineConsole } from "#runtime/runtime.ts";
import {
  MachineService,
  type OpenConsoleRequest,
  type SaveGuestResponse,
} from "#gen/api/blixard/node/v1/machine_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { LogChunk, Machines, ReadLogOptions } from "#agent/machines.ts";
import { imageFileRoleCodec } from "#wire/enum-codec.ts";
import { fromRpcError, translateRpcErrors } from "#wire/rpc-error.ts";
import { parseSavedMachine } from "#wire/template-codec.ts";
import { readPart } from "#wire/mapping.ts";
import { vmSnapshotMapping } from "#wire/vm-snapshot-codec.ts";
import type { PeerConnections } from "./peer-connections.ts";
import { logChunkMapping, readLogMapping } from "./log-messages.ts";

type Peers = Pick<PeerConnections, "client" | "transferClient">;

export interface ClusterMachinesOptions {
  readonly local: Machines;
  readonly peers: Peers;
  /** `host:port` of the API of the VM's node. Undefined: this node. @throws BlixardError VM_NOT_ON_NODE */
  readonly locate: (vmId: string) => string | undefined;
}

export function createClusterMachines({ local, peers, locate }: ClusterMachinesOptions): Machines {
  return {
    readLog(vmId, options, signal) {
      const address = locate(vmId);
      return address === undefined
        ? local.readLog(vmId, options, signal)
        : readRemoteLog(peers, address, { vmId, ...options }, signal);
    },
    async openConsole(vmId, signal) {
      const address = locate(vmId);
      if (address === undefined) return local.openConsole(vmId, signal);
      return openRemoteStream((until) => peers.client(MachineService, address, until).openConsole, vmId, signal);
    },
    async openSsh(vmId, signal) {
      const address = locate(vmId);
      if (address === undefined) return local.openSsh(vmId, signal);
      return openRemoteStream((until) => peers.client(MachineService, address, until).openSsh, vmId, signal);
    },
    async saveGuest(vmId, signal) {
      const address = locate(vmId);
      return address === undefined ? local.saveGuest(vmId, signal) : saveRemoteGuest(peers, address, vmId, signal);
    },
    async listSnapshots(vmId) {
      const address = locate(vmId);
      if (address === undefined) return local.listSnapshots(vmId);
      const { listSnapshots } = peers.client(MachineService, address);
      return (await translateRpcErrors(() => listSnapshots({ vmId }))).snapshots.map(vmSnapshotMapping.fromWire);
    },
    async changeSnapshots(vmId, change) {
      const address = locate(vmId);
      if (address === undefined) return local.changeSnapshots(vmId, change);
      const { changeSnapshots } = peers.transferClient(MachineService, address);
      const response = await translateRpcErrors(() => changeSnapshots({ vmId, ...change }));
      return readPart(vmSnapshotMapping, response.snapshot);
    },
  };
}

async function saveRemoteGuest(peers: Peers, address: string, vmId: string, signal: AbortSignal): Promise<GuestSave> {
  const closed = new AbortController();
  const until = AbortSignal.any([signal, closed.signal]);
  const responses = peers.transferClient(MachineService, address).saveGuest({ vmId }, { signal: until });
  const messages = responses[Symbol.asyncIterator]();
  const next = async (): Promise<SaveGuestResponse["message"] | undefined> => {
    const result = await translateRpcErrors(() => messages.next());
    return result.done === true ? undefined : result.value.message;
  };
  const first = await next();
  if (first?.case !== "header")
    throw new BlixardError("INTERNAL", "the node of the VM did not describe the saved guest");
  const { machine, bootMs, files, hasSentTelemetry } = first.value;
  return {
    hasSentTelemetry,
    guest: { machine: parseSavedMachine(machine), bootMs },
    files: files.flatMap(({ role, sizeBytes }) => {
      const word = imageFileRoleCodec.fromWire(role);
      return word === undefined ? [] : [{ role: word, sizeBytes: Number(sizeBytes) }];
    }),
    data: (async function* () {
      for (let message = await next(); message !== undefined; message = await next()) {
        if (message.case === "data") yield message.value;
      }
    })(),
    async [Symbol.asyncDispose]() {
      closed.abort(new BlixardError("CANCELLED", "the saved guest is not needed any more"));
    },
  };
}

async function* readRemoteLog(
  peers: Peers,
  address: string,
  request: ReadLogOptions & { readonly vmId: string },
  signal: AbortSignal,
): AsyncGenerator<LogChunk> {
  const ended = new AbortController();
  try {
    // Logs that users follow must not fill the connection on which the nodes call each other.
    const client = peers.client(MachineService, address, request.follow ? ended.signal : undefined);
    const chunks = client.readLog(readLogMapping.toWire(request), { signal, timeoutMs: 0 });
    for await (const chunk of chunks) yield logChunkMapping.fromWire(chunk);
  } catch (error) {
    throw fromRpcError(error);
  } finally {
    ended.abort();
  }
}

/** Common fields of `OpenConsole` and `OpenSsh`. */
type OpenStream = (
  requests: AsyncIterable<StreamInput>,
  options: { readonly signal: AbortSignal; readonly timeoutMs: number },
) => AsyncIterable<{ readonly output: Uint8Array }>;
type StreamInput = Pick<OpenConsoleRequest, "message">;

async function openRemoteStream(
  methodFor: (until: AbortSignal) => OpenStream,
  vmId: string,
  signal: AbortSignal,
): Promise<MachineConsole> {
  const closed = new AbortController();
  const until = AbortSignal.any([signal, closed.signal]);
  const input = createInput(vmId);
  const responses = methodFor(until)(input.requests, { signal: until, timeoutMs: 0 });
  until.addEventListener("abort", () => input.end(), { once: true });
  return {
    output: outputOf(responses, closed.signal),
    write: (data) => input.write(data),
    async [Symbol.asyncDispose]() {
      closed.abort(new BlixardError("CANCELLED", "the connection was closed"));
    },
  };
}

async function* outputOf(
  responses: AsyncIterable<{ readonly output: Uint8Array }>,
  closed: AbortSignal,
): AsyncGenerator<Uint8Array> {
  try {
    for await (const { output } of responses) yield output;
  } catch (error) {
    if (!closed.aborted) throw fromRpcError(error);
  }
}

/** One message at a time: a write resolves when the connection has accepted it. */
function createInput(vmId: string) {
  let next = Promise.withResolvers<StreamInput | undefined>();
  let taken = Promise.withResolvers<void>();
  let ended = false;

  async function* requests(): AsyncGenerator<StreamInput> {
    yield { message: { case: "vmId", value: vmId } };
    for (;;) {
      const message = await next.promise;
      if (message === undefined) return;
      next = Promise.withResolvers();
      taken.resolve();
      taken = Promise.withResolvers();
      yield message;
    }
  }

  return {
    requests: requests(),
    async write(data: Uint8Array): Promise<void> {
      if (ended) throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the connection is closed");
      next.resolve({ message: { case: "input", value: data } });
      await taken.promise;
    },
    end() {
      ended = true;
      next.resolve(undefined);
      taken.resolve();
    },
  };
}
