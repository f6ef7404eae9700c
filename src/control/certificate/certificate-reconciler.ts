/** Orders and renews certificates. An order takes seconds or minutes, so a pass only begins it. */
import { BlixardError } from "#base/errors.ts";
import { certificateKind } from "#kinds/declared/certificate/certificate.ts";
import type { KindView } from "#kinds/kind.ts";
import type { LeaderTerm } from "#store/kv/leader-term.ts";
import { nothingDone, outcomeOf, type Reconciler } from "../loop/reconciler.ts";
import { observeCertificates } from "./certificate-metrics.ts";
import { type OrderPolicy, type PlannedOrder, planOrders } from "./plan-orders.ts";
import { type OrderEnvironment, runOrder } from "./run-order.ts";

const PERIOD_MS = 15_000;
/** An order frees its place just after its last write, so that write may wake the loop too early. */
const BUSY_PERIOD_MS = 1000;
const HOUR_MS = 3_600_000;

export function createCertificateReconciler(environment: OrderEnvironment, policy: OrderPolicy): Reconciler {
  const { repository, clock, telemetry } = environment;
  const running = new Map<PlannedOrder, AbortController>();
  /** The orders that count towards their projects' shares. Another leader begins a new count. */
  let recent: { readonly project: string; readonly monotonicMs: number }[] = [];
  let nextTimeMs = Infinity;
  let metrics: Disposable | undefined;

  function begin(term: LeaderTerm, order: PlannedOrder): void {
    const { id, project } = order.certificate.metadata;
    const unwanted = new AbortController();
    const signal = AbortSignal.any([term.signal, unwanted.signal]);
    running.set(order, unwanted);
    const onBegun = (): void => {
      if (order.countsTowardsShare) recent.push({ project, monotonicMs: clock.monotonicMs() });
    };
    const warning = "the order of a certificate was interrupted; retrying";
    telemetry.tasks.run({ name: "certificate_order", subject: `certificate ${id}`, warning, signal }, () =>
      runOrder(environment, order, { term, signal, onBegun }).finally(() => running.delete(order)),
    );
  }

  function cancelUnwanted(view: KindView): void {
    for (const [{ certificate }, unwanted] of running) {
      const spec = view.objectById(certificateKind, certificate.metadata.id)?.spec;
      if (spec?.chain !== "" || spec.hosts.join() !== certificate.spec.hosts.join())
        unwanted.abort(new BlixardError("CANCELLED", "the certificate was changed or deleted"));
    }
  }

  return {
    name: "certificate",
    kinds: [certificateKind.name],
    async reconcile({ term, view, objectIds }) {
      if (objectIds?.size === 0) return nothingDone;
      metrics ??= telemetry.tracing.run(undefined, () => observeCertificates(view, clock, telemetry.metrics));
      cancelUnwanted(view());
      recent = recent.filter(({ monotonicMs }) => clock.monotonicMs() - monotonicMs < HOUR_MS);
      const byProject = Map.groupBy(recent, ({ project }) => project);
      const plan = planOrders(view().objects(certificateKind), {
        ...policy,
        nowMs: clock.now(),
        running: new Map(running.keys().map(({ certificate: { metadata } }) => [metadata.project, metadata.id])),
        recentOrdersOf: (project) => byProject.get(project)?.length ?? 0,
      });
      ({ nextTimeMs } = plan);
      const { revision, applied } = await repository.replace(term, view(), plan.changed);
      for (const order of plan.orders) begin(term, order);
      return outcomeOf(revision, { ordered: plan.orders.length, obstacles: applied.length });
    },
    lookAgainAfterMs: () => Math.min(nextTimeMs - clock.now(), running.size > 0 ? BUSY_PERIOD_MS : PERIOD_MS),
    termEnded() {
      metrics?.[Symbol.dispose]();
      metrics = undefined;
    },
  };
}
