/**
 * A program that calls a route until it has seen some certificates, with new connections and with a kept one. It ends
 * with an error at the first request that fails.
 *
 *   https-client.ts ROOT_URL HOST CERTIFICATES ADDRESS…
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { Agent, get, type RequestOptions } from "node:https";
import { text } from "node:stream/consumers";
import type { TLSSocket } from "node:tls";
import { loopbackCertificate } from "#test/support/loopback-certificate.ts";

const [rootUrl = "", host = "", certificates, ...addresses] = process.argv.slice(2);

async function call(url: string, options: RequestOptions) {
  const [response] = (await once(get(url, options), "response")) as [IncomingMessage];
  const { fingerprint256 } = (response.socket as TLSSocket).getPeerCertificate();
  assert.equal(response.statusCode, 200);
  return { fingerprint256, body: await text(response) };
}

const { body: ca } = await call(rootUrl, { ca: loopbackCertificate });
const options = { ca, servername: host, headers: { host } };
let requests = 0;
await Promise.all(
  addresses.map(async (address) => {
    const agent = new Agent({ keepAlive: true });
    for (const seen = new Set<string>(); seen.size < Number(certificates); requests += 2) {
      seen.add((await call(`https://${address}/`, { ...options, agent: false })).fingerprint256);
      await call(`https://${address}/`, { ...options, agent });
    }
  }),
);
process.stdout.write(`${requests} requests`);
