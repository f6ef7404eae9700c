/**
 * One order, as one trace.
 *
 *   store "running" and the thumbprint ─► the nodes answer challenges ─► issuer ─► check the result ─► store it
 */
import { certificateOrder, acmeStep } from "#gen/telemetry/spans.ts";
import { certificateOrders } from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, causeChain } from "#base/errors.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { backoffMs, pause } from "#base/waiting.ts";
import { thumbprintOf } from "#certificate/account-key.ts";
import type { Issuer, OrderReport, OrderRequest } from "#certificate/issuer.ts";
import { nextOrderOf } from "#kinds/declared/certificate/certificate-schedule.ts";
import { requireCovered, requireValidAt } from "#model/certificate/web-certificate.ts";
import type { Challenges } from "#network/network-plane.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import type { CertificateRepository } from "#store/repositories/certificate-repository.ts";
import type { Telemetry } from "#telemetry/port.ts";
import { createKeyPair } from "#trust/key-pair.ts";
import { traceContextFromMessage } from "#wire/common-codec.ts";
import { attributesOf } from "./certificate-metrics.ts";
import { beginOrder, endOrder, type OrderOutcome, toClause } from "./order-changes.ts";
import type { PlannedOrder } from "./plan-orders.ts";

export interface OrderEnvironment {
  readonly cache: Pick<WatchCache, "snapshot" | "waitForRevision">;
  readonly repository: CertificateRepository;
  readonly issuer: Issuer;
  /** Calls `NetworkPlane.probeChallenges` on a node. */
  readonly probeNode: (nodeId: string, challenges: Challenges, signal: AbortSignal) => Promise<string | undefined>;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
}

interface OrderRun {
  readonly term: LeaderTerm;
  /** It is aborted with the term, or when the order is no longer wanted. */
  readonly signal: AbortSignal;
  /** Called when the store has accepted the order. */
  readonly onBegun: () => void;
}

const NODES_TIMEOUT_MS = 30_000;
const PROBING = { initialMs: 100, maximumMs: 2000 };

/**
 * Resolves when the cache has the outcome.
 * @throws BlixardError NOT_LEADER, STORE_*; the reason of the signal
 */
export function runOrder(
  environment: OrderEnvironment,
  order: PlannedOrder,
  { term, signal, onBegun }: OrderRun,
): Promise<void> {
  const { cache, repository, clock, telemetry } = environment;
  const { certificate, reason } = order;
  const { metadata, spec } = certificate;
  const attributes = { ...attributesOf(certificate), "blixard.certificate.order.reason": reason };
  return telemetry.tracing.span(certificateOrder, { attributes, ...placeInTraces(order) }, async (span) => {
    const accountKey = await repository.ensureAccountKey(term, () => createKeyPair().privateKeyPem);
    const start = { thumbprint: thumbprintOf(accountKey), traceId: span.context.traceId };
    const begun = await repository.change(term, certificate, (latest) => {
      // The cache of a new leader may not have the last order of the old one yet.
      const isDue = (nextOrderOf(latest, clock.now())?.timeMs ?? Infinity) <= clock.now();
      return isDue && latest.spec.hosts.join() === spec.hosts.join()
        ? beginOrder(latest, start, clock.now())
        : undefined;
    });
    if (begun === undefined) return;
    onBegun();

    const outcome = await obtain(environment, { hosts: spec.hosts, accountKey }, span.context, signal);
    const result = { "blixard.certificate.order.result": outcome.state };
    span.setAttributes(result);
    telemetry.metrics.bind(certificateOrders, result).add(1);
    if (outcome.state === "issued") {
      telemetry.logger.info("a certificate was issued", attributes);
    } else {
      const error = notIssued(outcome.problem);
      span.setError(error);
      telemetry.logger.warn("the order of a certificate failed; retrying later", { ...attributes, ...result }, error);
    }
    // Authorities issue only a few certificates for the same names, so a short outage of the store must not lose one.
    const task = { name: "certificate_order", subject: `certificate ${metadata.id}`, clock, signal } as const;
    const revision = await telemetry.tasks.retry(task, () =>
      repository.change(term, certificate, (latest) => endOrder(latest, outcome, clock.now())),
    );
    await cache.waitForRevision(revision ?? begun, signal);
  });
}

/** The order that follows a request belongs to its trace. Retries and renewals have their own. */
function placeInTraces({ certificate: { metadata, assigned }, reason }: PlannedOrder) {
  const context = traceContextFromMessage(metadata.updated?.trace);
  if (context === undefined) return { parent: null };
  const followsRequest = reason !== "renewal" && assigned?.order?.pause === undefined;
  return followsRequest ? { parent: context } : { parent: null, links: [{ context, relation: "origin" }] };
}

async function obtain(
  environment: OrderEnvironment,
  request: OrderRequest,
  parent: TraceContext,
  signal: AbortSignal,
): Promise<OrderOutcome> {
  const { cache, issuer, clock, telemetry } = environment;
  const challenges = { hosts: request.hosts, thumbprint: thumbprintOf(request.accountKey) };
  const waiting = { attributes: { "blixard.certificate.order.step": "nodes" }, name: "acme.nodes" } as const;
  if (!(await telemetry.tracing.span(acmeStep, waiting, () => awaitNodes(environment, challenges, signal))))
    return {
      state: "unanswered",
      problem: "no node answers challenges at its HTTP address; the leader's log says why",
    };

  const { steps, result } = await issuer.order(request, signal).catch((error: unknown): OrderReport => {
    signal.throwIfAborted();
    // The error describes the host, which a project may not see.
    telemetry.logger.warn("could not run the worker of an order", {}, error);
    return { steps: [], result: { state: "unavailable", problem: "the leader could not run it; its log says why" } };
  });
  for (const [index, { name, ...times }] of steps.entries()) {
    const error = result.state !== "issued" && index === steps.length - 1 ? notIssued(result.problem) : undefined;
    const attributes = { "blixard.certificate.order.step": name };
    telemetry.tracing.recordSpan(acmeStep, { name: `acme.${name}`, attributes, parent, ...times, error });
  }
  if (result.state !== "issued") return result;
  try {
    const certificate = cache.snapshot().readCertificate(result.chainPem, result.keyPem.reveal());
    requireValidAt(certificate, clock.now());
    requireCovered(certificate, request.hosts);
    return { state: "issued", certificate };
  } catch (error) {
    return { state: "refused", problem: `the issued certificate cannot be used: ${causeChain(error).join(": ")}` };
  }
}

/**
 * Waits until all nodes answer, because the authority may ask any of them, and counts failed validations against us.
 * A broken node must not end all renewals, so after a while one node is enough.
 * @returns whether any node answers
 */
async function awaitNodes(
  environment: OrderEnvironment,
  challenges: Challenges,
  signal: AbortSignal,
): Promise<boolean> {
  const { cache, probeNode, clock, telemetry } = environment;
  const untilMs = clock.monotonicMs() + NODES_TIMEOUT_MS;
  const answering = new Set<string>();
  for (let round = 0; ; round++) {
    const nodes = cache
      .snapshot()
      .nodes()
      .filter(({ id, alive, routeListeners }) => alive && routeListeners.length > 0 && !answering.has(id));
    const problems: string[] = [];
    await Promise.all(
      nodes.map(async ({ id }) => {
        const problem = await probeNode(id, challenges, signal).catch((error: unknown) => causeChain(error).join(": "));
        if (problem === undefined) answering.add(id);
        else problems.push(`${id}: ${problem}`);
      }),
    );
    signal.throwIfAborted();
    if (problems.length === 0 && answering.size > 0) return true;
    if (clock.monotonicMs() >= untilMs) {
      const error = notIssued(problems.join("; ") || "no node supports private networks");
      telemetry.logger.warn("nodes do not answer ACME challenges", {}, error);
      return answering.size > 0;
    }
    await pause(clock, backoffMs(round, PROBING), signal);
  }
}

function notIssued(problem: string): BlixardError {
  const hint = "docs/how-to/alerts.md#blixardcertificateorderfailing lists the causes.";
  return new BlixardError("CERTIFICATE_NOT_ISSUED", toClause(problem), { hint });
}
