/** Servers for health checks to ask. It runs in a guest's namespace, and writes a line when all of them listen. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer as createHttpServer, type RequestListener } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import { createServer, type Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { promisify } from "node:util";
import { type handleUnaryCall, Server, ServerCredentials, status } from "@grpc/grpc-js";

export const checkedPorts = {
  http: 9001,
  https: 9002,
  grpc: 9003,
  proxied: 9004,
  silent: 9005,
  flaky: 9006,
  large: 9007,
  slow: 9008,
};
export const CHECKED_HOST = "shop.example";
/** It has characters that mean something in HAProxy's commands and formats. */
export const CHECKED_PATH = `/a;b%20'$c'?%[d]=${"e".repeat(900)}`;
export const LONG_SERVICE = `shop.${"v".repeat(200)}`;

/** It is above the default timeout of checks. */
const SLOW_ANSWER_MS = 2_500;
const PROXY_SIGNATURE = "\r\n\r\n\0\r\nQUIT\n";

/** It passes only with the right names. */
const answerHttp: RequestListener = ({ url, headers, socket }, response) => {
  const servername = socket instanceof TLSSocket ? socket.servername : CHECKED_HOST;
  const isRight = url === CHECKED_PATH && headers.host === CHECKED_HOST && servername === CHECKED_HOST;
  response.writeHead(isRight ? 204 : 404, 'a "reason", of its own').end();
};

/** Each character of the path is the result of one request. The last one repeats. */
function answerInTurn(): RequestListener {
  const counts = new Map<string, number>();
  return ({ url = "" }, response) => {
    const count = Math.min((counts.get(url) ?? 0) + 1, url.length - 1);
    counts.set(url, count);
    response.writeHead(url[count] === "+" ? 200 : 500 + count).end();
  };
}

function answerProxied(socket: Socket): void {
  let text = "";
  socket.on("data", (data) => {
    text += String(data);
    if (text.includes("GET")) socket.end(`HTTP/1.0 ${text.startsWith(PROXY_SIGNATURE) ? 200 : 400} Done\r\n\r\n`);
  });
}

async function serveGrpc(): Promise<void> {
  const statuses = new Map([
    ["", 1],
    [LONG_SERVICE, 1],
    ["shop.Closed", 2],
  ]);
  const check: handleUnaryCall<Buffer, Buffer> = ({ request }, answer) => {
    const found = statuses.get(request.toString("utf8", request.length > 129 ? 3 : 2));
    if (found === undefined) answer({ code: status.NOT_FOUND });
    else answer(null, Buffer.from([8, found]));
  };
  const same = (bytes: Buffer): Buffer => bytes;
  const method = {
    ...{ path: "/grpc.health.v1.Health/Check", requestStream: false, responseStream: false },
    ...{ requestSerialize: same, requestDeserialize: same, responseSerialize: same, responseDeserialize: same },
  };
  const server = new Server();
  server.addService({ check: method }, { check });
  await promisify(server.bindAsync.bind(server))(`0.0.0.0:${checkedPorts.grpc}`, ServerCredentials.createInsecure());
}

if (import.meta.main) {
  const pem = readFileSync(process.argv[2] ?? "");
  const servers = [
    createHttpServer(answerHttp).listen(checkedPorts.http),
    createHttpsServer({ key: pem, cert: pem }, answerHttp).listen(checkedPorts.https),
    createHttpServer(answerInTurn()).listen(checkedPorts.flaky),
    createHttpServer((_, response) =>
      response.writeHead(302, { "set-cookie": "a=".padEnd(30_000, "b") }).write("x".repeat(2 ** 20)),
    ).listen(checkedPorts.large),
    createHttpServer((_, response) => setTimeout(() => response.end(), SLOW_ANSWER_MS)).listen(checkedPorts.slow),
    createServer(answerProxied).listen(checkedPorts.proxied),
    createServer().listen(checkedPorts.silent),
  ];
  for (const server of servers) server.on("connection", (socket: Socket) => socket.on("error", () => undefined));
  await Promise.all([...servers.map((server) => once(server, "listening")), serveGrpc()]);
  process.stdout.write("ready\n");
}
