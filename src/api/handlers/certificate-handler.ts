/** The method that only certificates have. `object-handler.ts` has the others. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { CertificateService } from "#gen/api/blixard/v1/certificate_pb.ts";
import { requestRenewal } from "#control/certificate/order-changes.ts";
import { certificateKind } from "#kinds/declared/certificate/certificate.ts";
import { withStatus } from "#kinds/plan-object.ts";
import { callerOf, principalOf } from "../call/call.ts";
import type { ServerPorts } from "../ports.ts";

export function createCertificateHandler({
  objects,
  cache,
  clock,
}: ServerPorts): Partial<ServiceImpl<typeof CertificateService>> {
  return {
    async renewCertificate(request, { values, signal }) {
      const input = { ...request, caller: callerOf(values), principal: principalOf(values), action: "renew" };
      const certificate = await objects.act(
        certificateKind,
        { ...input, plan: (_view, before) => ({ ...before, assigned: requestRenewal(before) }) },
        signal,
      );
      return withStatus(cache.snapshot(), certificateKind, certificate, clock.now());
    },
  };
}
