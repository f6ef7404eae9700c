/**
 * A steady client of routes and published ports, which runs in the network of a test machine. It verifies certificates, and
 * never repeats a request. It prints one line for each answer: the URL, and the guest's name or the failure.
 */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import * as http from "node:http";
import * as https from "node:https";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";

export interface EdgeClientOptions {
  /** Their hosts are addresses. */
  readonly urls: readonly string[];
  readonly host: string;
  readonly authorityPem?: string;
  /** The client keeps this rate, also if requests hang. Without it, each request waits for the one before. */
  readonly requestsPerSecond?: number;
  /** Each request orders another item from `examples/shop`. The answer to a confirmed one is `ordered ITEM`. */
  readonly placesOrders?: boolean;
  /** An answer also names the guests that the first one has asked. */
  readonly listsAllVms?: boolean;
}

/** An emulated guest needs a good part of a second for its page. */
const PACE_MS = 200;
const { urls, host, authorityPem, requestsPerSecond, placesOrders, listsAllVms } = JSON.parse(
  process.argv[2] ?? "",
) as EdgeClientOptions;

async function ask(url: string): Promise<string> {
  const options = { headers: { host }, servername: host, ca: authorityPem };
  const { get, request: send } = url.startsWith("https:") ? https : http;
  const item = randomUUID();
  const order = { method: "POST", headers: { host, "content-type": "application/x-www-form-urlencoded" } };
  const request =
    placesOrders === true ? send(`${url}/orders`, { ...options, ...order }).end(`item=${item}`) : get(url, options);
  // After the answer has begun, the error also ends its body.
  request.on("error", () => undefined);
  const [response] = (await once(request, "response")) as [http.IncomingMessage];
  const body = await text(response);
  if (response.statusCode === 201) return `ordered ${item}`;
  const names = body.match(/(?<=<h1>).+?(?=<)/g)?.slice(0, listsAllVms === true ? undefined : 1);
  return names?.join(" ") ?? `status ${response.statusCode}`;
}

process.stdin.resume().on("end", () => process.exit());
for (;;) {
  for (const url of urls) {
    const answered = ask(url)
      .catch((error: unknown) => String(error).trim())
      .then((answer) => process.stdout.write(`${url} ${answer}\n`));
    if (requestsPerSecond === undefined) await answered;
    await delay(requestsPerSecond === undefined ? PACE_MS : 1000 / requestsPerSecond);
  }
}
