/** The worker: tries one order at an ACME server, and ends. */
import { text } from "node:stream/consumers";
import { getCACertificates, setDefaultCACertificates } from "node:tls";
import { parseJson } from "#base/json.ts";
import { placeOrder } from "./place-order.ts";
import { requestSchema } from "./worker-protocol.ts";

const refuse = (problem: string): Error => new Error(`the request is not valid: ${problem}`);
const request = parseJson(requestSchema, await text(process.stdin), refuse);
if (request.authoritiesPem !== undefined) setDefaultCACertificates([...getCACertificates(), request.authoritiesPem]);
process.stdout.write(JSON.stringify(await placeOrder(request)), () => process.exit(0));
