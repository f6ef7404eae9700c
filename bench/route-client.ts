/** The clients of `route-cpu.ts`. For each message `SCHEME PORT COUNT`, they send so many requests, and then answer. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { connect as connectWithTls } from "node:tls";
import { serveParent } from "./subject.ts";

const CONNECTIONS = 32;
const pools = new Map<string, readonly Socket[]>();

async function sendAll(message: unknown): Promise<string> {
  const [scheme, port = "", count] = String(message).split(" ");
  const target = { host: "127.0.0.1", port: Number(port), servername: `${scheme}.test`, rejectUnauthorized: false };
  const request = `GET /cart/42 HTTP/1.1\r\nHost: ${target.servername}\r\nUser-Agent: bench\r\nAccept: */*\r\n\r\n`;
  const open = () => (scheme === "https" ? connectWithTls(target) : connect(target)).setEncoding("latin1");
  let left = Number(count);
  const clients = pools
    .getOrInsertComputed(port, () => Array.from({ length: CONNECTIONS }, open))
    .map(async (socket) => {
      while (left-- > 0) {
        socket.write(request);
        const answer = String(await once(socket, "data"));
        if (!answer.startsWith("HTTP/1.1 200") || !answer.endsWith("hello")) throw new Error(answer);
      }
    });
  await Promise.all(clients);
  return "done";
}

serveParent("ready", sendAll);
