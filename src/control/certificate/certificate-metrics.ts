/** The expiry of certificates and the state of their orders, as the store has them. Only the leader reports these. */
import type { Certificate } from "#gen/api/blixard/v1/certificate_pb.ts";
import {
  certificateExpirationTimestamp,
  certificateLifetime,
  certificateOrderFailing,
  certificateOrders,
} from "#gen/telemetry/metrics.ts";
import type { Clock } from "#base/clock.ts";
import { assignedOf, certificateKind } from "#kinds/declared/certificate/certificate.ts";
import { lifetimeMs } from "#kinds/declared/certificate/certificate-schedule.ts";
import type { KindView, ObjectOf } from "#kinds/kind.ts";
import type { Metrics } from "#telemetry/port.ts";
import { timeFromMessage } from "#wire/common-codec.ts";

const RESULT = "blixard.certificate.order.result";

export function attributesOf({ metadata }: ObjectOf<Certificate>) {
  return { "blixard.project.name": metadata.project, "blixard.certificate.name": metadata.name };
}

export function observeCertificates(view: () => KindView, clock: Clock, metrics: Metrics): Disposable {
  for (const result of certificateOrders.attributes[RESULT].values)
    metrics.bind(certificateOrders, { [RESULT]: result });
  return metrics.observeGroup({
    name: "route_certificates",
    metrics: [certificateExpirationTimestamp, certificateLifetime, certificateOrderFailing],
    intervalMs: 5000,
    timeoutMs: 5000,
    async collect(observer) {
      for (const certificate of view().objects(certificateKind)) {
        const { served, order, obstacle } = assignedOf(certificate);
        const attributes = attributesOf(certificate);
        if (certificate.spec.chain === "")
          observer.observe(certificateOrderFailing, order?.problem || obstacle ? 1 : 0, attributes);
        if (served === undefined) continue;
        observer.observe(certificateExpirationTimestamp, timeFromMessage(served.expiryTime) / 1000, attributes);
        observer.observe(certificateLifetime, lifetimeMs(served, clock.now()) / 1000, attributes);
      }
    },
  });
}
