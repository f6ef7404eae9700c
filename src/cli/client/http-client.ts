/**
 * Sends calls with one request message by HTTP/1.1. It starts faster than Connect's own client, which loads `node:http2`
 * and `node:zlib`: these take as long as Node.js itself.
 */
import { Agent, request } from "node:http";
import type { Duplex } from "node:stream";
import type { UniversalClientFn, UniversalClientResponse } from "@connectrpc/connect/protocol";
import { unlessAborted } from "#base/waiting.ts";

export interface HttpClient extends Disposable {
  readonly send: UniversalClientFn;
}

/** @param open opens a connection. Later calls use it again */
export function createHttpClient(open: () => Duplex): HttpClient {
  // Without `servername`, Node.js checks the host with a regular expression that is slow to compile.
  const options = { keepAlive: true, servername: "" };
  const agent = new Agent(options);
  agent.createConnection = open;
  return {
    async send({ url, method, header, body = [], signal }) {
      const { host, pathname } = new URL(url);
      const content = Buffer.concat(await Array.fromAsync(body));
      const headers = { ...Object.fromEntries(header), host };
      const answer = new Promise<UniversalClientResponse>((resolve, reject) => {
        const call = request({ agent, method, path: pathname, headers, ...(signal === undefined ? {} : { signal }) });
        call.on("error", reject);
        call.on("response", (response) => {
          const received = Object.entries(response.headersDistinct).flatMap(([name, values = []]) =>
            values.map((value): [string, string] => [name, value]),
          );
          const status = response.statusCode ?? 0;
          resolve({ status, header: new Headers(received), body: response, trailer: new Headers() });
        });
        call.end(content);
      });
      // The deadline must hold whatever state the connection is in.
      return unlessAborted(answer, signal);
    },
    [Symbol.dispose]: () => agent.destroy(),
  };
}
