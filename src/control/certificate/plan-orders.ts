/**
 * Decides which orders begin now. All projects share the leader's workers and the limits of one account. Pure.
 *
 * The cluster has only one account, because authorities limit new ones, and some accept an external binding only once.
 */
import type { Certificate } from "#gen/api/blixard/v1/certificate_pb.ts";
import { assignedOf } from "#kinds/declared/certificate/certificate.ts";
import { nextOrderOf, type OrderReason } from "#kinds/declared/certificate/certificate-schedule.ts";
import type { ObjectOf } from "#kinds/kind.ts";

/** Each order is a process. A project has one at a time. */
export const MAXIMUM_RUNNING_ORDERS = 3;

export interface OrderPolicy {
  readonly agreeToTerms: boolean;
  readonly ordersPerHour: number;
}

export interface OrderFacts extends OrderPolicy {
  readonly nowMs: number;
  /** The ID of the certificate that each project is ordering. */
  readonly running: ReadonlyMap<string, string>;
  /** Returns how many orders of the last hour count towards the project's share. */
  readonly recentOrdersOf: (project: string) => number;
}

export interface PlannedOrder {
  readonly certificate: ObjectOf<Certificate>;
  readonly reason: OrderReason;
  readonly countsTowardsShare: boolean;
}

export interface OrderPlan {
  readonly orders: readonly PlannedOrder[];
  /** The certificates whose obstacle has changed, with the new one. */
  readonly changed: readonly ObjectOf<Certificate>[];
  /** The next order that is not due yet will be due at this time. */
  readonly nextTimeMs: number;
}

export function planOrders(certificates: Iterable<ObjectOf<Certificate>>, facts: OrderFacts): OrderPlan {
  const { nowMs, running } = facts;
  const due: (PlannedOrder & { readonly timeMs: number })[] = [];
  const changed: ObjectOf<Certificate>[] = [];
  let nextTimeMs = Infinity;
  for (const certificate of certificates) {
    const { id, project } = certificate.metadata;
    const next = nextOrderOf(certificate, nowMs);
    if (next === undefined || running.get(project) === id) continue;
    const order = { ...next, certificate, countsTowardsShare: countsTowardsShare(certificate, next.reason) };
    const obstacle = next.timeMs > nowMs ? "" : obstacleOf(order, facts);
    const assigned = assignedOf(certificate);
    if (obstacle !== assigned.obstacle) changed.push({ ...certificate, assigned: { ...assigned, obstacle } });
    if (next.timeMs > nowMs) nextTimeMs = Math.min(nextTimeMs, next.timeMs);
    else if (obstacle === "" && !running.has(project)) due.push(order);
  }
  const oldestFirst = due.toSorted((left, right) => left.timeMs - right.timeMs);
  const queues = [...Map.groupBy(oldestFirst, ({ certificate }) => certificate.metadata.project)];
  const orders = queues
    .toSorted(([left], [right]) => facts.recentOrdersOf(left) - facts.recentOrdersOf(right))
    .slice(0, MAXIMUM_RUNNING_ORDERS - running.size)
    .flatMap(([, queue]) => queue.slice(0, 1));
  return { orders, changed, nextTimeMs };
}

/** A project has not caused a regular renewal, or a retry after an outage. A user's request removes the pause. */
function countsTowardsShare({ assigned }: Certificate, reason: OrderReason): boolean {
  const order = assigned?.order;
  if (order?.pause === undefined) return true;
  return order.state === "refused" || (order.state === "issued" && reason !== "renewal");
}

function obstacleOf(order: PlannedOrder, { agreeToTerms, ordersPerHour, recentOrdersOf }: OrderFacts): string {
  if (!agreeToTerms)
    return "ACME is off. An administrator must agree to the authority's terms: set acme.agree_to_terms in the configuration of all nodes.";
  if (!order.countsTowardsShare || recentOrdersOf(order.certificate.metadata.project) < ordersPerHour) return "";
  return `Its order waits, because the project has used its ${ordersPerHour} orders of the last hour (acme.orders_per_hour).`;
}
