/**
 * GuestService finds the VM, and passes the call to NodeGuestService on its node. That node checks the messages and
 * enforces the timeout, so both hold whichever way a call takes.
 */
import { create } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import { LimitedBuffer } from "#base/limited-buffer.ts";
import { streamOf } from "#base/streams.ts";
import { NodeGuestService } from "#gen/api/blixard/node/v1/guest_pb.ts";
import {
  type CommandExit,
  type ConnectPortRequest,
  type ConnectPortResponse,
  type ExecRequest,
  ExecRequestSchema,
  type ExecResponse,
  type GuestService,
  type ReadFilesRequest,
  type ReadFilesResponse,
  type RunCommandRequest,
  type SignalCommandRequest,
  type WriteFilesRequest,
  type WriteFilesResponse,
} from "#gen/api/blixard/v1/guest_pb.ts";
import { vmHasNoNode } from "#model/not-found.ts";
import { MAXIMUM_GUEST_DATA_BYTES } from "#model/vm/guest-command.ts";
import { fromRpcError, translateRpcErrors } from "#wire/rpc-error.ts";
import { callKey } from "../../call/call.ts";
import type { Pace } from "../../call/guest-traffic.ts";
import type { NodePorts, ServerPorts } from "../../ports.ts";
import { limitData, readStart } from "../streamed-requests.ts";
import { execCommand, signalCommand } from "./exec-command.ts";
import { findGuest } from "./find-guest.ts";
import { readFiles, writeFiles } from "./transfer-files.ts";
import { findPortTarget } from "#control/network/find-port-target.ts";
import { connectPort } from "./connect-port.ts";

interface CallContext {
  /** Aborted when the call ends, in whatever way. */
  readonly signal: AbortSignal;
}

/** Both the handler of this node and the client of another one fit. */
interface GuestCalls {
  exec(requests: AsyncIterable<ExecRequest>, context: CallContext): AsyncIterable<ExecResponse>;
  signalCommand(request: SignalCommandRequest, context: CallContext): Promise<object>;
  readFiles(request: ReadFilesRequest, context: CallContext): AsyncIterable<ReadFilesResponse>;
  writeFiles(requests: AsyncIterable<WriteFilesRequest>, context: CallContext): Promise<WriteFilesResponse>;
  connectPort(requests: AsyncIterable<ConnectPortRequest>, context: CallContext): AsyncIterable<ConnectPortResponse>;
}

export function createNodeGuestHandler(ports: NodePorts): GuestCalls {
  return {
    exec: (requests, { signal }) => execCommand(ports, requests, signal),
    async signalCommand(request) {
      signalCommand(ports.guests, request);
      return {};
    },
    readFiles: (request, { signal }) => readFiles(ports.guests, request, signal),
    writeFiles: (requests, { signal }) => writeFiles(ports.guests, requests, signal),
    connectPort: (requests, { signal }) => connectPort(ports.guests, requests, signal),
  };
}

export function createGuestHandler(ports: ServerPorts): ServiceImpl<typeof GuestService> {
  const local = createNodeGuestHandler(ports);

  function locate(name: string, project: string, signal: AbortSignal) {
    const { vm, program } = findGuest(ports.cache.snapshot(), project, name);
    const { intent, placement } = vm;
    if (placement?.nodeId === undefined) throw vmHasNoNode(intent.name);
    const isHere = placement.nodeId === ports.nodeId;
    const calls: GuestCalls = isHere ? local : ports.nodeClient(NodeGuestService, placement.nodeId, signal);
    return { vmId: intent.id, program, calls, context: { signal, timeoutMs: 0 } };
  }

  async function* exec(requests: AsyncIterable<ExecRequest>, { signal }: CallContext): AsyncGenerator<ExecResponse> {
    const { first, start, rest } = await readStart(requests);
    const { vmId, program, calls, context } = locate(start.vm, first.project, signal);
    const command = start.command && { ...start.command, program: start.command.program || program };
    const message = { case: "start", value: { ...start, vm: vmId, command } } as const;
    yield* withOwnErrors(calls.exec(streamOf({ ...first, message }, rest), context), signal);
  }

  return {
    exec,
    async signalCommand(request, { signal }) {
      const { vmId, calls, context } = locate(request.vm, request.project, signal);
      await calls.signalCommand({ ...request, vm: vmId }, context);
      return {};
    },
    runCommand: (request, context) =>
      collectOutput(exec(requestsOf(request), context), request, context.values.get(callKey)?.pace),
    async *readFiles(request, { signal }) {
      const { vmId, program, calls, context } = locate(request.vm, request.project, signal);
      yield* withOwnErrors(
        calls.readFiles({ ...request, vm: vmId, program: request.program || program }, context),
        signal,
      );
    },
    async writeFiles(requests, { signal }) {
      const { first, start, rest } = await readStart(requests);
      const { vmId, program, calls, context } = locate(start.vm, first.project, signal);
      const message = { case: "start", value: { ...start, vm: vmId, program: start.program || program } } as const;
      return translateRpcErrors(() => calls.writeFiles(streamOf({ ...first, message }, rest), context));
    },
    async *connectPort(requests, { signal }) {
      const { first, start, rest } = await readStart(requests);
      const { vm, port } = findPortTarget(ports.cache.snapshot(), { ...start, project: first.project });
      if (start.checkOnly) return;
      const { vmId, calls, context } = locate(vm.intent.id, first.project, signal);
      const message = { case: "start", value: { ...start, vm: vmId, port } } as const;
      yield* withOwnErrors(calls.connectPort(streamOf({ ...first, message }, rest), context), signal);
    },
  };
}

async function* requestsOf({ vm, project, command, stdin }: RunCommandRequest): AsyncGenerator<ExecRequest> {
  limitData(stdin, "stdin");
  yield create(ExecRequestSchema, { project, message: { case: "start", value: { vm, ...(command && { command }) } } });
  if (stdin.length > 0) yield create(ExecRequestSchema, { message: { case: "stdin", value: stdin } });
}

async function collectOutput(
  responses: AsyncIterable<ExecResponse>,
  request: RunCommandRequest,
  pace: Pace | undefined,
) {
  const outputs = {
    stdout: new LimitedBuffer(MAXIMUM_GUEST_DATA_BYTES),
    stderr: new LimitedBuffer(MAXIMUM_GUEST_DATA_BYTES),
  };
  let exit: CommandExit | undefined;
  let timedOut = false;
  try {
    for await (const { event } of responses) {
      if (event.case === "stdout" || event.case === "stderr") {
        outputs[event.case].add(event.value);
        // Output beyond the limit is dropped, so no reader would ever slow the command down.
        await pace?.(event.value.length);
      }
      // The loop goes on to the end, because a node closes connections on which many calls are cancelled.
      if (event.case === "exit") exit = event.value;
    }
  } catch (error) {
    timedOut =
      request.command?.timeout !== undefined && error instanceof BlixardError && error.code === "DEADLINE_EXCEEDED";
    // An error has no room for the output, and a caller that does not expect `timedOut` would read it as success.
    if (!timedOut || !request.outputAtTimeout) throw error;
  }
  if (exit === undefined && !timedOut)
    throw new BlixardError("INTERNAL", "the node of the VM did not say how the command has ended");
  const { stdout, stderr } = outputs;
  const truncated = stdout.isTruncated || stderr.isTruncated;
  return { ...(exit && { exit }), stdout: stdout.bytes, stderr: stderr.bytes, truncated, timedOut };
}

async function* withOwnErrors<T>(messages: AsyncIterable<T>, signal: AbortSignal): AsyncGenerator<T> {
  try {
    yield* messages;
  } catch (error) {
    // Otherwise, a caller that has left would look like a node that does not answer.
    signal.throwIfAborted();
    throw fromRpcError(error);
  }
}
