/** The servers and clients of `proxy-scene.ts`. The ports are fixed, because each test file has its own network. */
import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";
import * as https from "node:https";
import { createServer, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { TLSSocket } from "node:tls";
import { WebSocket, WebSocketServer } from "ws";

export const [HTTP_PORT, HTTPS_PORT] = [8080, 8443];
/** Those of each VM. */
export const PORTS = { http1: 3001, http2: 3002, echo: 3003 };

/** They answer with their name. `/headers` returns those of the request, `…/url…` its URL, and `/hold` waits for `finish`. */
export async function startWebServers(name: string, address: string) {
  const sockets = new Set<Socket>();
  const held: (() => void)[] = [];
  function answer(
    { url = "", headers, socket }: http.IncomingMessage | http2.Http2ServerRequest,
    response: { end(body: string): unknown },
  ): void {
    vm.requestCount += 1;
    if (vm.dropsRequests) socket.destroy();
    else if (url === "/hold") held.push(() => response.end(name));
    else if (url.includes("url")) response.end(url);
    else response.end(url === "/headers" ? JSON.stringify(headers) : name);
  }
  const servers = {
    http1: http.createServer(answer),
    http2: http2.createServer(answer),
    echo: createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket)),
  };
  new WebSocketServer({ server: servers.http1 }).on("connection", (socket) =>
    socket.on("message", () => socket.send(name)),
  );
  for (const server of Object.values(servers))
    server.on("connection", (socket: Socket) => sockets.add(socket.on("error", () => {})));
  const vm = {
    ...{ name, address, held, requestCount: 0, dropsRequests: false },
    finish: () => held.splice(0).forEach((end) => end()),
    async listen(): Promise<void> {
      for (const kind of ["http1", "http2", "echo"] as const)
        await once(servers[kind].listen(PORTS[kind], address), "listening");
    },
    kill(): void {
      for (const server of Object.values(servers)) server.close();
      for (const socket of sockets) socket.destroy();
    },
    [Symbol.dispose]: () => vm.kill(),
  };
  await vm.listen();
  return vm;
}

/** Sends a request with HTTP/1.1 to the proxy. `subject` is the common name of its certificate. */
export async function send(
  url: string,
  options: Omit<https.RequestOptions, "headers"> & { headers?: http.OutgoingHttpHeaders } = {},
) {
  const { protocol, hostname, pathname, search, port } = new URL(url);
  const request = (protocol === "https:" ? https : http).request({
    ...{ host: "127.0.0.1", port: port || (protocol === "https:" ? HTTPS_PORT : HTTP_PORT), path: pathname + search },
    ...{ agent: false, servername: hostname, rejectUnauthorized: false, ...options },
    headers: { host: hostname, ...options.headers },
  });
  const [response] = (await once(request.end(), "response")) as [http.IncomingMessage];
  const subject = response.socket instanceof TLSSocket ? response.socket.getPeerCertificate().subject?.CN : undefined;
  return { status: response.statusCode, headers: response.headers, subject, body: await text(response) };
}

/** Returns the body of a good answer. Otherwise, it returns the status or the code of the error. */
export function get(...request: Parameters<typeof send>): Promise<string> {
  return send(...request).then(({ status, body }) => (status === 200 ? body : String(status)), codeOf);
}

const codeOf = (error: NodeJS.ErrnoException): string => error.code ?? error.message;

/** A request that crashes its VM is refused every time. */
const HTTP2_ATTEMPTS = 3;

/**
 * A client with HTTP/2. As browsers and gRPC do, it opens a new connection when the server asks for that, and sends there
 * what the old one has not begun.
 */
export function openHttp2(origin: string, proxy?: string) {
  const { protocol, hostname } = new URL(origin);
  const address = `${protocol}//${proxy ?? `127.0.0.1:${protocol === "https:" ? HTTPS_PORT : HTTP_PORT}`}`;
  const open = () => http2.connect(address, { servername: hostname, rejectUnauthorized: false }).on("error", () => {});
  let session = open();
  async function ask(path: string, attemptsLeft: number): Promise<string> {
    if (session.closed) session = open();
    const used = session;
    const stream = used.request({ ":authority": hostname, ":path": path });
    let status: number | undefined;
    try {
      const body = await text(stream.on("response", (headers) => (status = headers[":status"])));
      return status === 200 ? body : String(status);
    } catch (error) {
      if (attemptsLeft === 1 || !used.closed || stream.rstCode !== http2.constants.NGHTTP2_REFUSED_STREAM) throw error;
      return ask(path, attemptsLeft - 1);
    }
  }
  return { get: (path = "/") => ask(path, HTTP2_ATTEMPTS).catch(codeOf), [Symbol.dispose]: () => session.destroy() };
}

/** `ask` returns the name of the VM, or "closed". */
export async function openWebSocket(host: string, isSecure = false) {
  const url = isSecure ? `wss://127.0.0.1:${HTTPS_PORT}` : `ws://127.0.0.1:${HTTP_PORT}`;
  const socket = new WebSocket(url, { headers: { host }, rejectUnauthorized: false, ...{ servername: host } });
  await once(socket, "open");
  const closed = new Promise<string>((resolve) => socket.on("error", () => {}).on("close", () => resolve("closed")));
  return {
    ask(): Promise<string> {
      socket.send("who");
      return Promise.race([closed, once(socket, "message").then(([name]) => String(name))]);
    },
    [Symbol.dispose]: () => socket.terminate(),
  };
}

/** Repeats each request without a pause, and never retries. @param isGood judges an answer */
export function startSteadyClients(requests: Readonly<Record<string, () => Promise<string>>>, isGood: RegExp) {
  const failures: string[] = [];
  const stopped = new AbortController();
  let count = 0;
  const clients = Object.entries(requests).map(async ([name, request]) => {
    while (!stopped.signal.aborted && failures.length < 20) {
      const answer = await request();
      count += 1;
      if (!isGood.test(answer)) failures.push(`${name}: ${answer}`);
    }
  });
  return {
    async stop() {
      stopped.abort();
      await Promise.all(clients);
      return { count, failures };
    },
    [Symbol.dispose]: () => stopped.abort(),
  };
}
