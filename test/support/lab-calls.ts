/** Programs without an SDK for the guests of a lab: a web server that does what each request says, and a small Redis. */
import { once } from "node:events";
import { createServer as createHttpServer, get, type IncomingMessage } from "node:http";
import { connect, createServer, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";

export interface WebRequest {
  readonly url: string;
  /** The server does these one after the other, before it answers. */
  readonly steps?: readonly (WebRequest | RedisCommand)[];
  /** Default 200. */
  readonly status?: number;
  readonly headers?: Readonly<Record<string, string>>;
  /** Default 1. */
  readonly times?: number;
}

export interface RedisCommand {
  readonly address: string;
  /** `WAIT 0 MS` takes that long, and `INCR` fails. */
  readonly command: string;
}

export const WEB_PORT = 8000;
export const REDIS_PORT = 6379;

const redisConnections = new Map<string, Socket>();

export async function serveCalls(): Promise<void> {
  const web = createHttpServer(({ headers }, response) => {
    const { steps = [], status = 200 } = JSON.parse(String(headers["x-request"] ?? "{}")) as Partial<WebRequest>;
    void Array.fromAsync(steps, makeCall).then(() => response.writeHead(status).end("done"));
  });
  const redis = createServer((socket) => {
    socket.on("error", () => undefined);
    socket.on("data", (data) => {
      const [name, , waitMs] = String(data)
        .split("\r\n")
        .filter((line) => /^\w/.test(line));
      void delay(name === "WAIT" ? Number(waitMs) : 0).then(() =>
        socket.write(name === "INCR" ? "-WRONGTYPE no\r\n" : "+OK\r\n"),
      );
    });
  });
  await Promise.all([once(web.listen(WEB_PORT), "listening"), once(redis.listen(REDIS_PORT), "listening")]);
}

export async function makeCall(call: WebRequest | RedisCommand): Promise<void> {
  if ("command" in call) {
    const socket = redisConnections.getOrInsertComputed(call.address, () => connect(REDIS_PORT, call.address));
    const words = call.command.split(" ");
    socket.write(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`);
    await once(socket, "data");
    return;
  }
  const headers = { ...call.headers, "x-request": JSON.stringify(call) };
  for (let left = call.times ?? 1; left > 0; left--) {
    const [response] = (await once(get(call.url, { headers }), "response")) as [IncomingMessage];
    await text(response);
  }
}
