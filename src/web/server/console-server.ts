/**
 * The server behind `blixard ui`: pages for the browser on this machine, and their calls to the node.
 *
 * A console on the nodes would need its own login, certificates that browsers accept, and a port that others can reach.
 * Here, users have the same role as in the terminal.
 */
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import type { Duplex } from "node:stream";
import { text } from "node:stream/consumers";
import { WebSocketServer } from "ws";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { MAXIMUM_INPUT_BYTES, TERMINAL_PROTOCOL } from "../terminal-protocol.ts";
import { type FormReading, type FormValues, VM_FORM_PATH } from "../vm-form.ts";
import { type CalledNode, createForwarder, MAXIMUM_REQUEST_BYTES } from "./forwarded-calls.ts";
import { API_PATH, bearerKey, refuseRequest, refuseTerminal, SESSION_PATH, terminalKey } from "./request-check.ts";
import { headersOf } from "./response-headers.ts";
import { SESSION_CHECK_MS, Sessions, type SessionSources } from "./sessions.ts";
import { bridgeTerminal } from "./terminal-bridge.ts";

export interface ConsoleOptions {
  /** 0: a free port. */
  readonly port: number;
  /** The files by path. `/` is the page for all paths without a file. */
  readonly files: ReadonlyMap<string, PageFile>;
  readonly node: CalledNode;
  readonly readVmForm: (values: FormValues) => FormReading;
  readonly sources: SessionSources;
  /** A browser has used the link. It does not work again; this one does. */
  readonly onSession: (nextLink: string) => void;
}

export interface PageFile {
  readonly type: string;
  readonly content: Uint8Array;
}

export interface ConsoleServer extends AsyncDisposable {
  /** Opens the console in a browser. Works once. */
  readonly link: string;
}

const MAXIMUM_CONNECTIONS = 64;
const MAXIMUM_TERMINALS = 16;
const MAXIMUM_HEADER_BYTES = 16 * 1024;
const REQUEST_TIMEOUT_MS = 10_000;

const formValues = z.record(z.string(), z.string());

/** @throws BlixardError PORT_TAKEN */
export async function startConsoleServer(options: ConsoleOptions): Promise<ConsoleServer> {
  const { files, node, onSession, sources } = options;
  const sessions = new Sessions(sources);
  const forward = createForwarder(node);
  const terminals = new WebSocketServer({
    noServer: true,
    maxPayload: MAXIMUM_INPUT_BYTES,
    handleProtocols: () => TERMINAL_PROTOCOL,
  });

  function beginSession(request: IncomingMessage, response: ServerResponse): void {
    const key = sessions.begin(bearerKey(request.headers));
    if (key === undefined) return sendJson(response, 401, { code: "unauthenticated", message: "the link was used" });
    sendJson(response, 200, { key });
    onSession(link());
  }

  async function readForm(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const isSmall = Number(request.headers["content-length"]) <= MAXIMUM_REQUEST_BYTES;
    const values = isSmall ? matchJson(formValues, await text(request)) : undefined;
    if (values !== undefined) return sendJson(response, 200, options.readVmForm(values));
    sendJson(response, 400, { code: "invalid_argument", message: "the form is too large, or not valid" });
  }

  function openTerminal(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    socket.on("error", () => socket.destroy());
    const isFull = terminals.clients.size >= MAXIMUM_TERMINALS;
    const status = refuseTerminal(request, sessions)?.status ?? (isFull ? 429 : undefined);
    if (status !== undefined)
      return void socket.end(`HTTP/1.1 ${status} Refused\r\nconnection: close\r\n\r\n`, () => socket.destroy());
    const key = terminalKey(request.headers);
    terminals.handleUpgrade(request, socket, head, (opened) =>
      bridgeTerminal(opened, node, () => sessions.isOpen(key)),
    );
  }

  function respond(request: IncomingMessage, response: ServerResponse): void {
    const [path = ""] = (request.url ?? "").split("?", 1);
    for (const [name, value] of Object.entries(headersOf(path))) response.setHeader(name, value);
    const refusal = refuseRequest(request, sessions);
    if (refusal !== undefined) {
      const { status, ...error } = refusal;
      return sendJson(response, status, error);
    }
    if (path === SESSION_PATH) return beginSession(request, response);
    if (path.startsWith(`${API_PATH}/`)) {
      const method = path.slice(API_PATH.length);
      const key = bearerKey(request.headers);
      const sessionCheck = setInterval(() => sessions.isOpen(key) || response.destroy(), SESSION_CHECK_MS);
      response.once("close", () => clearInterval(sessionCheck));
      const answered = method === VM_FORM_PATH ? readForm(request, response) : forward(method, request, response);
      // The browser has closed the page, or does not read.
      answered.catch(() => response.destroy());
      return;
    }
    const file = files.get(path) ?? files.get("/");
    response.setHeader("content-type", file?.type ?? "text/plain");
    response.end(request.method === "HEAD" ? undefined : file?.content);
  }

  const limits = { maxHeaderSize: MAXIMUM_HEADER_BYTES, requestTimeout: REQUEST_TIMEOUT_MS };
  const server = createServer({ ...limits, headersTimeout: REQUEST_TIMEOUT_MS }, respond);
  server.on("upgrade", openTerminal);
  server.maxConnections = MAXIMUM_CONNECTIONS;
  server.listen(options.port, "127.0.0.1");
  await once(server, "listening").catch((error: unknown) => {
    throw systemCodeOf(error) === "EADDRINUSE" ? portTaken(options.port, error) : error;
  });
  const { port } = server.address() as AddressInfo;
  // Browsers do not send what follows `#`, so it is in no log.
  const link = (): string => `http://127.0.0.1:${port}/#${sessions.linkKey}`;
  return {
    get link() {
      return link();
    },
    async [Symbol.asyncDispose]() {
      const closed = once(server, "close");
      server.close();
      server.closeAllConnections();
      for (const terminal of terminals.clients) terminal.terminate();
      await closed;
    },
  };
}

function sendJson(response: ServerResponse, status: number, body: object): void {
  response.writeHead(status, {
    "content-type": "application/json",
    connection: status === 200 ? "keep-alive" : "close",
  });
  response.end(JSON.stringify(body));
}

function portTaken(port: number, cause: unknown): BlixardError {
  return new BlixardError("PORT_TAKEN", `another program uses port ${port}`, {
    cause,
    hint: "Choose another one with --port, or let `--port 0` choose a free one.",
  });
}
