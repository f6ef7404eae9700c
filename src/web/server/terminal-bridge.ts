/**
 * Connects the WebSocket of a page to a shell in a guest, or to its serial console. See `../terminal-protocol.ts`.
 *
 * A stream over HTTP would hold one of the browser's six connections for every open terminal.
 */
import { once } from "node:events";
import { Readable } from "node:stream";
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { WebSocket } from "ws";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { parseJson } from "#base/json.ts";
import { type ExecRequestSchema, type ExecResponse, GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { type AttachVmConsoleResponse, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { TerminalEnd, TerminalRequest, TerminalSize } from "../terminal-protocol.ts";
import type { CalledNode } from "./forwarded-calls.ts";
import { SESSION_CHECK_MS } from "./sessions.ts";

/** Output that the page has not shown yet. So much still arrives after Ctrl-C. */
const WINDOW_BYTES = 128 * 1024;
/** Input that the guest has not read yet. The socket cannot pause instead, because the confirmations use it, too. */
const MAXIMUM_WAITING_BYTES = 4 * 1024 * 1024;
const MAXIMUM_WAITING_MESSAGES = 10_000;

const extent = z.int().check(z.minimum(1), z.maximum(65_535));
const size = { columns: extent, rows: extent };
const name = z.string().check(z.maxLength(256));
const requestSchema: z.ZodMiniType<TerminalRequest> = z.discriminatedUnion("type", [
  z.object({ type: z.literal("open"), kind: z.enum(["shell", "serial"]), vm: name, project: name, ...size }),
  z.object({ type: z.literal("resize"), ...size }),
  z.object({ type: z.literal("shown"), bytes: z.int().check(z.minimum(0)) }),
]);

type Opening = Extract<TerminalRequest, { readonly type: "open" }>;
type Input = Uint8Array | TerminalSize;
/** Output, or an exit code. */
type Output = Uint8Array | number;

/** Ends the call to the node when the socket closes, and the socket when the call ends. */
export function bridgeTerminal(socket: WebSocket, node: CalledNode, isSessionOpen: () => boolean): void {
  const ended = new AbortController();
  const inputs = new Readable({ objectMode: true, read: () => undefined });
  const progress = new EventTarget();
  let isOpen = false;
  let waitingBytes = 0;
  let unshownBytes = 0;

  function end(message?: TerminalEnd): void {
    if (ended.signal.aborted) return;
    ended.abort();
    clearInterval(sessionCheck);
    inputs.push(null);
    if (message !== undefined) socket.send(JSON.stringify(message));
    socket.close();
  }

  function fail(error: unknown): void {
    const { code, message, hint } = fromRpcError(error);
    end({ type: "failed", code, message, hint });
  }

  function checkSession(): void {
    if (!isSessionOpen()) fail(new BlixardError("UNAUTHENTICATED", "the session has ended"));
  }

  function receive(data: Buffer, isBinary: boolean): void {
    const request = isBinary ? undefined : parseJson(requestSchema, data.toString(), invalidMessage);
    if (isOpen === (request?.type === "open")) throw invalidMessage("only the first one opens the terminal");
    if (request?.type === "open") {
      isOpen = true;
      relay(request).catch(fail);
      return;
    }
    if (request?.type === "shown") {
      unshownBytes = Math.max(0, unshownBytes - request.bytes);
      return void progress.dispatchEvent(new Event("shown"));
    }
    if (isBinary) waitingBytes += data.length;
    if (waitingBytes > MAXIMUM_WAITING_BYTES || inputs.readableLength >= MAXIMUM_WAITING_MESSAGES) {
      throw new BlixardError("REQUEST_TOO_LARGE", "the guest does not read its input", {
        hint: "Copy large files with `blixard vm cp`.",
      });
    }
    inputs.push(request === undefined ? data : { columns: request.columns, rows: request.rows });
  }

  async function* takeInputs(): AsyncGenerator<Input> {
    for await (const input of inputs.iterator({ destroyOnReturn: false }) as AsyncIterable<Input>) {
      if (input instanceof Uint8Array) waitingBytes -= input.length;
      yield input;
    }
  }

  async function relay(opening: Opening): Promise<void> {
    const { signal } = ended;
    const connect = opening.kind === "shell" ? runShell : attachSerial;
    for await (const output of connect(node, opening, takeInputs(), signal)) {
      if (typeof output === "number") return end({ type: "ended", exitCode: output });
      unshownBytes += output.length;
      socket.send(output);
      while (unshownBytes >= WINDOW_BYTES) await once(progress, "shown", { signal });
    }
    end({ type: "ended" });
  }

  const sessionCheck = setInterval(checkSession, SESSION_CHECK_MS);
  socket.on("message", (data: Buffer, isBinary) => {
    checkSession();
    try {
      if (!ended.signal.aborted) receive(data, isBinary);
    } catch (error) {
      fail(error);
    }
  });
  socket.on("error", () => end());
  socket.on("close", () => end());
}

function invalidMessage(problem: string): BlixardError {
  return new BlixardError("INVALID_ARGUMENT", `a message of the page is not valid: ${problem}`);
}

async function* runShell(
  node: CalledNode,
  { vm, project, columns, rows }: Opening,
  inputs: AsyncIterable<Input>,
  signal: AbortSignal,
): AsyncGenerator<Output> {
  async function* requests(): AsyncGenerator<MessageInitShape<typeof ExecRequestSchema>> {
    const command = { environment: { TERM: "xterm-256color" } };
    yield { project, message: { case: "start", value: { vm, command, terminal: { columns, rows } } } };
    for await (const value of inputs)
      yield { message: value instanceof Uint8Array ? { case: "stdin", value } : { case: "resize", value } };
  }
  for await (const response of node.stream(GuestService.method.exec, requests(), signal)) {
    const { event } = response as ExecResponse;
    if (event.case === "stdout" || event.case === "stderr") yield event.value;
    if (event.case === "exit") yield event.value.code;
  }
}

async function* attachSerial(
  node: CalledNode,
  { vm, project }: Opening,
  inputs: AsyncIterable<Input>,
  signal: AbortSignal,
): AsyncGenerator<Output> {
  async function* requests() {
    yield { project, message: { case: "vm", value: vm } };
    // A serial line has no size.
    for await (const value of inputs) if (value instanceof Uint8Array) yield { message: { case: "input", value } };
  }
  for await (const response of node.stream(VmService.method.attachVmConsole, requests(), signal))
    yield (response as AttachVmConsoleResponse).output;
}
