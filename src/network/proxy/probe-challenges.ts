/**
 * Sends HTTP-01 challenges to this node's own address, so that it also finds another program that has the port.
 *
 * Challenges have no state. The answer to an HTTP-01 challenge is its token and the thumbprint of the account, so a
 * node answers every challenge, also while its daemon restarts. Before an order, each node tries its own proxy. The
 * leader does not call the public name, which often leads elsewhere from inside a site.
 */
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { causeChain } from "#base/errors.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import type { Challenges } from "../network-plane.ts";

export interface HttpAddress {
  readonly host: string;
  readonly port: number;
}

const TOKEN = "probe-of-the-node-before-an-order";
const TIMEOUT_MS = 5000;

/** Returns what is wrong with the answers, if anything. */
export async function probeChallenges(
  { host, port }: HttpAddress,
  { hosts, thumbprint }: Challenges,
  signal: AbortSignal,
): Promise<string | undefined> {
  const expected = `${TOKEN}.${thumbprint}`;
  const request = {
    host: host === ANY_ADDRESS ? "127.0.0.1" : host,
    port,
    path: `/.well-known/acme-challenge/${TOKEN}`,
    agent: false,
    signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]),
  };
  try {
    for (const name of hosts) {
      const sent = get({ ...request, headers: { host: name } });
      const [response] = (await once(sent, "response")) as [IncomingMessage];
      sent.on("error", (error) => response.destroy(error));
      let body = "";
      for await (const chunk of response) if ((body += String(chunk)).length > 2 * expected.length) break;
      if (response.statusCode !== 200 || body.trimEnd() !== expected)
        return `port ${port} gives a wrong answer for ${name}, with the status ${response.statusCode}`;
    }
    return undefined;
  } catch (error) {
    return `port ${port} does not answer: ${causeChain(error).join(": ")}`;
  }
}
