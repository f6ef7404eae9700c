/** One order by RFC 8555, with HTTP-01 challenges. Only the worker loads this file, and with it the library. */
import { setTimeout as delay } from "node:timers/promises";
import acme, { type Client, type Order } from "acme-client";
import { causeChain } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { backoffMs, unlessAborted } from "#base/waiting.ts";
import { type AcmeConnection, AcmeProblem, configureConnection } from "./acme-connection.ts";
import type { OrderStep } from "./issuer.ts";
import type { WorkerReport, WorkerRequest } from "./worker-protocol.ts";

const POLLING = { initialMs: 250, maximumMs: 5000 };
/** Some authorities ask for a day, and are done within a minute. */
const MAXIMUM_POLL_DELAY_MS = 30_000;

export async function placeOrder(request: WorkerRequest): Promise<WorkerReport> {
  const { directoryUrl, accountKeyPem: accountKey, binding, hosts, timeoutMs } = request;
  const deadline = AbortSignal.timeout(timeoutMs);
  const connection = configureConnection();
  const client = new acme.Client({ directoryUrl, accountKey, ...(binding && { externalAccountBinding: binding }) });
  const steps: WorkerReport["steps"] = [];

  function step<T>(name: OrderStep, work: () => Promise<T>): Promise<T> {
    const startTimeMs = Date.now();
    return unlessAborted(work(), deadline).finally(() => steps.push({ name, startTimeMs, endTimeMs: Date.now() }));
  }

  try {
    await step("account", () => openAccount(client, request));
    const identifiers = hosts.map((value) => ({ type: "dns", value }));
    const order = await step("order", () => client.createOrder({ identifiers }));
    await step("validate", () => validate(client, connection, order));
    return { steps, result: await step("finalize", () => finalize(client, connection, order, hosts)) };
  } catch (error) {
    if (error instanceof AcmeProblem)
      return {
        steps,
        result: { state: stateOf(error), problem: error.message, retryAfterMs: connection.retryAfterMs },
      };
    const problem = deadline.aborted
      ? `the ACME server did not complete the order within ${formatDuration(timeoutMs)}`
      : `the ACME server gave no usable answer: ${causeChain(error).filter(Boolean).join(": ")}`;
    return { steps, result: { state: "unavailable", problem } };
  }
}

function stateOf({ type, httpStatus = 0 }: AcmeProblem) {
  if (type === "rateLimited" || httpStatus === 429) return "rate_limited";
  return httpStatus >= 500 ? "unavailable" : "refused";
}

/**
 * It looks for the account first, because some authorities accept an external binding only once. The library leaves the
 * binding out of that request, which others refuse, each with an error of its own.
 */
async function openAccount(client: Client, { email, binding }: WorkerRequest): Promise<void> {
  const contact = email === undefined ? {} : { contact: [`mailto:${email}`] };
  try {
    await client.createAccount({ ...contact, onlyReturnExisting: true });
  } catch (error) {
    if (!(error instanceof AcmeProblem)) throw error;
    const mayNeedBinding = binding !== undefined && stateOf(error) === "refused";
    if (error.type !== "accountDoesNotExist" && !mayNeedBinding) throw error;
    await client.createAccount({ ...contact, termsOfServiceAgreed: true });
  }
}

async function validate(client: Client, connection: AcmeConnection, order: Order): Promise<void> {
  for (const { status, challenges, identifier } of await client.getAuthorizations(order)) {
    if (status !== "pending") continue;
    const challenge = challenges.find(({ type }) => type === "http-01");
    if (challenge === undefined) throw new Error(`it offers no HTTP-01 challenge for ${identifier.value}`);
    if (challenge.status === "pending") await client.completeChallenge(challenge);
  }
  await awaitStatus(client, connection, order, "ready");
}

async function finalize(client: Client, connection: AcmeConnection, order: Order, hosts: string[]) {
  const [key, request] = await acme.crypto.createCsr({ altNames: hosts }, await acme.crypto.createPrivateEcdsaKey());
  await client.finalizeOrder(order, request);
  const chainPem = await client.getCertificate(await awaitStatus(client, connection, order, "valid"));
  return { state: "issued", chainPem, keyPem: key.toString() } as const;
}

/** The library's own wait ignores Retry-After, and goes on asking a server that limits us. */
async function awaitStatus(
  client: Client,
  connection: AcmeConnection,
  order: Order,
  wanted: Order["status"],
): Promise<Order> {
  for (let polls = 0; ; polls++) {
    await delay(Math.min(connection.retryAfterMs ?? backoffMs(polls, POLLING), MAXIMUM_POLL_DELAY_MS));
    const current = await client.getOrder(order);
    if (current.status === wanted) return current;
    if (current.status !== "invalid") continue;
    const challenges = (await client.getAuthorizations(current)).flatMap((each) => each.challenges);
    throw new AcmeProblem(challenges.find(({ error }) => error)?.error ?? current.error);
  }
}
