/** The server behind `blixard ui`: pages for the browser on this machine, and their calls to the node. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { type CalledNode, createForwarder } from "./forwarded-calls.ts";
import { API_PATH, bearerKey, refuseRequest, SESSION_PATH } from "./request-check.ts";
import { Sessions, type SessionSources } from "./sessions.ts";

export interface ConsoleOptions {
  /** 0: a free port. */
  readonly port: number;
  /** By path. `/` is the page for all paths without a file. */
  readonly files: ReadonlyMap<string, PageFile>;
  readonly node: CalledNode;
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
const MAXIMUM_HEADER_BYTES = 16 * 1024;
const REQUEST_TIMEOUT_MS = 10_000;

const headers = {
  // Nothing from elsewhere, nothing inline, and no text that becomes code.
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; " +
    "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
  "cache-control": "no-store",
};

/** @throws BlixardError PORT_TAKEN */
export async function startConsoleServer(options: ConsoleOptions): Promise<ConsoleServer> {
  const { files, node, onSession, sources } = options;
  const sessions = new Sessions(sources);
  const forward = createForwarder(node);

  function beginSession(request: IncomingMessage, response: ServerResponse): void {
    const key = sessions.begin(bearerKey(request.headers));
    if (key === undefined) return sendJson(response, 401, { code: "unauthenticated", message: "the link was used" });
    sendJson(response, 200, { key });
    onSession(link());
  }

  function respond(request: IncomingMessage, response: ServerResponse): void {
    for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
    const refusal = refuseRequest(request, sessions);
    if (refusal !== undefined) {
      const { status, ...error } = refusal;
      return sendJson(response, status, error);
    }
    const [path = ""] = (request.url ?? "").split("?", 1);
    if (path === SESSION_PATH) return beginSession(request, response);
    if (path.startsWith(`${API_PATH}/`)) return void forward(path.slice(API_PATH.length), request, response);
    const file = files.get(path) ?? files.get("/");
    response.setHeader("content-type", file?.type ?? "text/plain");
    response.end(request.method === "HEAD" ? undefined : file?.content);
  }

  const limits = { maxHeaderSize: MAXIMUM_HEADER_BYTES, requestTimeout: REQUEST_TIMEOUT_MS };
  const server = createServer({ ...limits, headersTimeout: REQUEST_TIMEOUT_MS }, respond);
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
