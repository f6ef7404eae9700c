/** Creates, finds and deletes the client's VMs. */
import { randomBytes, randomUUID } from "node:crypto";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { type CallOptions as RpcOptions, type Client, createClient } from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { followStates, readSilenceLimitMs } from "#cli/client/follow-states.ts";
import { readVmStates, requireVm } from "#cli/client/read-vm-states.ts";
import { judgeState } from "#cli/vm/judge-state.ts";
import { type Vm as VmMessage, VmService, type VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { runCommand, startCommand } from "./commands.ts";
import type { Connection } from "./connection.ts";
import { listFiles, makeDirectory, readFile, writeFile } from "./files.ts";
import type { CallOptions, Sandbox, SandboxOptions, Vm } from "./types.ts";

const DEFAULT_LIFETIME_MS = 3_600_000;
const DEFAULT_TIMEOUT_MS = 600_000;
const UNARY_TIMEOUT_MS = 30_000;

export async function createSandbox(connection: Connection, options: SandboxOptions): Promise<Sandbox> {
  const { name = `sandbox-${randomBytes(6).toString("hex")}`, template = "", traceparent } = options;
  const request = { name, template, spec: specOf(options), operationId: randomUUID() };
  options.signal?.throwIfAborted();
  // The call ignores the signal: an aborted request may still create the VM, and nobody would delete it.
  const response = await callVms(connection, { traceparent }, (vms, call) => vms.createVm(request, call));
  const created = requireVm(response);
  const vm = toVm(connection, created);
  try {
    await waitUntilRunning(connection, created, options);
  } catch (error) {
    // If this fails too, its lifetime remains.
    await vm.delete({ traceparent }).catch(() => undefined);
    throw error;
  }
  return { ...vm, [Symbol.asyncDispose]: () => vm.delete({ traceparent }) };
}

export async function getVm(connection: Connection, vm: string, options: CallOptions): Promise<Vm> {
  const response = await callVms(connection, options, (vms, call) => vms.getVm({ vm }, call));
  return toVm(connection, requireVm(response));
}

function callVms<T>(
  connection: Connection,
  options: CallOptions,
  request: (vms: Client<typeof VmService>, call: RpcOptions) => Promise<T>,
): Promise<T> {
  return connection.repeating(options, (call) =>
    request(createClient(VmService, call.transport), { ...call.options, timeoutMs: UNARY_TIMEOUT_MS }),
  );
}

function specOf(options: SandboxOptions): MessageInitShape<typeof VmSpecSchema> {
  const { image = "", vcpus = 0, memoryBytes = 0, labels, network, lifetimeMs = DEFAULT_LIFETIME_MS } = options;
  return {
    image,
    vcpus,
    memoryBytes: BigInt(memoryBytes),
    labels: { ...labels },
    ...(image !== "" && { guestAgent: true }),
    ...(lifetimeMs !== Infinity && { lifetime: durationFromMs(lifetimeMs) }),
    ...(network === "egress" && { network: { kind: { case: "user", value: { egress: true } } } }),
    ...(typeof network === "object" && { network: { kind: { case: "private", value: { network: network.private } } } }),
  };
}

async function waitUntilRunning(connection: Connection, asked: VmMessage, options: SandboxOptions): Promise<void> {
  const { timeoutMs = DEFAULT_TIMEOUT_MS, traceparent, signal } = options;
  async function* read(given: RpcOptions) {
    const call = await connection.begin({ signal: given.signal, traceparent });
    try {
      yield* readVmStates(createClient(VmService, call.transport), asked.id, { ...given, ...call.options });
    } catch (error) {
      throw call.explain(error);
    }
  }
  const states = followStates(read, {
    clock: createSystemClock({ keepsAlive: true }),
    signal,
    timeoutMs,
    silenceLimitMs: readSilenceLimitMs(process.env),
    question: `${asked.name} is ready`,
    hint: "Check whether the node runs. The sandbox may exist until its lifetime ends.",
    onFailure: () => connection.changeServer(),
  });
  const hint = "The sandbox was deleted. To look into it, create one with `blixard vm create --wait`.";
  let detail = "";
  for await (const vm of states) {
    if (vm === undefined) throw new BlixardError("VM_NOT_FOUND", `${asked.name} was deleted before it was ready`);
    const verdict = judgeState("running", vm, asked);
    if (verdict.kind === "reached") return;
    if (verdict.kind === "failed") throw new BlixardError(verdict.error.code, verdict.error.message, { hint });
    ({ detail } = verdict);
  }
  const message = `${asked.name} was not ready within ${formatDuration(timeoutMs)}${detail && `: ${detail}`}`;
  throw new BlixardError("DEADLINE_EXCEEDED", message, { hint });
}

function toVm(connection: Connection, { id, name }: VmMessage): Vm {
  const target = { connection, vm: id };
  return {
    id,
    name,
    run: (command, options = {}) => runCommand(target, command, options),
    start: (command, options = {}) => startCommand(target, command, options),
    readFile: (path, options = {}) => readFile(target, path, options),
    readTextFile: async (path, options = {}) => (await readFile(target, path, options)).toString(),
    writeFile: (path, content, options = {}) => writeFile(target, path, content, options),
    makeDirectory: (path, options = {}) => makeDirectory(target, path, options),
    listFiles: (path, options = {}) => listFiles(target, path, options),
    async delete(options = {}) {
      const request = { vm: id, force: true, purge: true, operationId: randomUUID() };
      try {
        await callVms(connection, options, (vms, call) => vms.deleteVm(request, call));
      } catch (error) {
        if (!(error instanceof BlixardError) || error.code !== "VM_NOT_FOUND") throw error;
      }
    },
  };
}
