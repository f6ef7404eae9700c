/** A web server and its steady clients, for the namespaces of network-lab.ts. */
import { once } from "node:events";
import * as http from "node:http";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { get, openHttp2, startSteadyClients } from "./proxy-traffic.ts";

export interface LoadTarget {
  readonly address: string;
  /** The host of a route at port 80 to `serveWeb`. */
  readonly host: string;
  /** A published TCP port of the same server. */
  readonly tcpPort: number;
}

const PART = "x".repeat(16_384);
const PART_INTERVAL_MS = 20;

/** `/download` sends parts until somebody asks for `/finish`. */
export async function serveWeb(port: number): Promise<void> {
  const downloads = new Set<http.ServerResponse>();
  setInterval(() => downloads.forEach((download) => download.write(PART)), PART_INTERVAL_MS);
  const server = http.createServer({ keepAliveTimeout: 0 }, ({ url }, response) => {
    if (url === "/download") return void downloads.add(response);
    if (url === "/finish") downloads.forEach((download) => downloads.delete(download.end("whole")));
    response.end(url === "/downloads" ? String(downloads.size) : "ok");
  });
  await once(server.listen(port), "listening");
}

/** No client repeats a request that has failed. */
export function startLoad({ address, host, tcpPort }: LoadTarget) {
  const agent = new http.Agent({ keepAlive: true });
  const ask = (path: string, port = 80, more = {}) =>
    get(`http://${host}:${port}${path}`, { host: address, port, ...more });
  const http2 = openHttp2(`http://${host}`, `${address}:80`);
  const clients = startSteadyClients(
    {
      "new connections": () => ask("/"),
      "keep-alive": () => ask("/", 80, { agent }),
      "HTTP/2": () => http2.get(),
      "published port": () => ask("/", tcpPort),
    },
    /^ok$/,
  );
  const overTcp = connect(tcpPort, address);
  overTcp.write("GET /download HTTP/1.0\r\n\r\n");
  const downloads = [ask("/download"), http2.get("/download"), text(overTcp).catch(String)];
  return {
    async whenBegun(): Promise<void> {
      while ((await ask("/downloads")) !== String(downloads.length));
    },
    /** Returns the last letters of each. */
    async finishDownloads(): Promise<readonly string[]> {
      await ask("/finish");
      return (await Promise.all(downloads)).map((body) => body.slice(-20).replace(/^x+/, ""));
    },
    async stop() {
      const result = await clients.stop();
      agent.destroy();
      http2[Symbol.dispose]();
      return result;
    },
  };
}
