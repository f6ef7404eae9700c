/** An HTTP proxy that forwards requests and tunnels for all host names to this machine. */
import { once } from "node:events";
import { createServer, request } from "node:http";
import { connect, type AddressInfo, type Socket } from "node:net";
import { Secret } from "#base/secret.ts";
import type { Proxy } from "#config/proxy.ts";

export interface TestProxy extends AsyncDisposable {
  readonly url: string;
  /** URL of the proxy. */
  readonly proxy: Proxy;
  /** `CONNECT host:port` or `POST http://host:port/path`, in the order of arrival. */
  readonly requests: readonly string[];
  /** Refuses all requests with this status. Undefined: accepts them again. */
  refuse(statusCode: number | undefined): void;
}

export async function startTestProxy(): Promise<TestProxy> {
  const requests: string[] = [];
  const sockets = new Set<Socket>();
  let refusal: number | undefined;
  const server = createServer((incoming, response) => {
    requests.push(`${incoming.method} ${incoming.url}`);
    if (refusal !== undefined) return void response.writeHead(refusal).end();
    const { port, pathname } = new URL(incoming.url ?? "");
    const onward = request({
      host: "127.0.0.1",
      port,
      path: pathname,
      method: incoming.method,
      headers: incoming.headers,
    });
    onward.on("response", (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers);
      answer.pipe(response);
    });
    onward.on("error", () => response.writeHead(502).end());
    incoming.pipe(onward);
  });
  server.on("connection", (socket) => sockets.add(socket.on("error", () => {})));
  server.on("connect", (incoming, socket: Socket, head: Buffer) => {
    requests.push(`CONNECT ${incoming.url}`);
    if (refusal !== undefined) return void socket.end(`HTTP/1.1 ${refusal} No\r\n\r\n`);
    const onward = connect(Number(incoming.url?.split(":").at(-1)), "127.0.0.1", () => {
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      onward.write(head);
      socket.pipe(onward).pipe(socket);
    });
    sockets.add(onward.on("error", () => socket.destroy()));
  });
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const url = `http://127.0.0.1:${port}`;
  return {
    url,
    proxy: {
      display: `${url} (HTTPS_PROXY)`,
      url: new Secret(url),
      secure: false,
      host: "127.0.0.1",
      port,
      forwards: false,
    },
    requests,
    refuse: (statusCode) => void (refusal = statusCode),
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      server.close();
      await once(server, "close");
    },
  };
}
