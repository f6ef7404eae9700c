/** Logs, consoles, SSH connections and snapshots of the guests on another node, by calls to its API. */
import { PassThrough } from "node:stream";
import type { CallOptions } from "@connectrpc/connect";
import type { GuestSave, MachineConsole } from "#runtime/runtime.ts";
import { MachineService, type OpenConsoleRequest } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { Machines } from "#agent/machines.ts";
import { splitFirst } from "#base/streams.ts";
import { imageFileRoleCodec } from "#wire/enum-codec.ts";
import { parseSavedMachine } from "#wire/template-codec.ts";
import { readPart } from "#wire/mapping.ts";
import { vmSnapshotMapping } from "#wire/vm-snapshot-codec.ts";
import type { PeerConnections } from "./peer-connections.ts";
import { logChunkMapping, readLogMapping } from "./log-messages.ts";

type Peers = Pick<PeerConnections, "client" | "transferClient">;

/** @param address `host:port` */
export function createRemoteMachines(peers: Peers, address: string): Machines {
  return {
    async *readLog(vmId, options, signal) {
      const ended = new AbortController();
      try {
        // Logs that users follow must not fill the connection on which the nodes call each other.
        const client = peers.client(MachineService, address, options.follow ? ended.signal : undefined);
        const chunks = client.readLog(readLogMapping.toWire({ vmId, ...options }), { signal, timeoutMs: 0 });
        for await (const chunk of chunks) yield logChunkMapping.fromWire(chunk);
      } finally {
        ended.abort();
      }
    },
    openConsole: (vmId, signal) =>
      openRemoteStream((until) => peers.client(MachineService, address, until).openConsole, vmId, signal),
    openSsh: (vmId, signal) =>
      openRemoteStream((until) => peers.client(MachineService, address, until).openSsh, vmId, signal),
    saveGuest: (vmId, signal) => saveRemoteGuest(peers, address, vmId, signal),
    async listSnapshots(vmId) {
      const { snapshots } = await peers.client(MachineService, address).listSnapshots({ vmId });
      return snapshots.map(vmSnapshotMapping.fromWire);
    },
    async changeSnapshots(vmId, change) {
      const { snapshot } = await peers.transferClient(MachineService, address).changeSnapshots({ vmId, ...change });
      return readPart(vmSnapshotMapping, snapshot);
    },
  };
}

async function saveRemoteGuest(peers: Peers, address: string, vmId: string, signal: AbortSignal): Promise<GuestSave> {
  const closed = new AbortController();
  const until = AbortSignal.any([signal, closed.signal]);
  const responses = peers.transferClient(MachineService, address).saveGuest({ vmId }, { signal: until });
  const { first, rest } = await splitFirst(responses);
  if (first?.message.case !== "header")
    throw new BlixardError("INTERNAL", "the node of the VM did not describe the saved guest");
  const { machine, bootMs, files, hasSentTelemetry } = first.message.value;
  return {
    hasSentTelemetry,
    guest: { machine: parseSavedMachine(machine), bootMs },
    files: files.flatMap(({ role, sizeBytes }) => {
      const word = imageFileRoleCodec.fromWire(role);
      return word === undefined ? [] : [{ role: word, sizeBytes: Number(sizeBytes) }];
    }),
    data: (async function* () {
      for await (const { message } of rest) if (message.case === "data") yield message.value;
    })(),
    async [Symbol.asyncDispose]() {
      closed.abort(new BlixardError("CANCELLED", "the saved guest is not needed any more"));
    },
  };
}

/** Common fields of `OpenConsole` and `OpenSsh`. */
type OpenStream = (
  requests: AsyncIterable<StreamInput>,
  options: CallOptions,
) => AsyncIterable<{ readonly output: Uint8Array }>;
type StreamInput = Pick<OpenConsoleRequest, "message">;

async function openRemoteStream(
  methodFor: (until: AbortSignal) => OpenStream,
  vmId: string,
  signal: AbortSignal,
): Promise<MachineConsole> {
  const closed = new AbortController();
  const until = AbortSignal.any([signal, closed.signal]);
  // A failure of the call is reported by its output.
  const input = new PassThrough({ objectMode: true, highWaterMark: 1 }).on("error", () => undefined);
  const send = (message: StreamInput["message"]) => new Promise<void>((done) => input.write({ message }, () => done()));
  input.write({ message: { case: "vmId", value: vmId } });
  const responses = methodFor(until)(input, { signal: until, timeoutMs: 0 });
  until.addEventListener("abort", () => input.end(), { once: true });
  return {
    output: outputOf(responses, closed.signal),
    write: (data) => send({ case: "input", value: data }),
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
    if (!closed.aborted) throw error;
  }
}
