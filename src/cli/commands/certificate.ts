/** `blixard certificate renew`. The other commands of certificates follow from their kind. */
import { CertificateSchema, CertificateService } from "#gen/api/blixard/v1/certificate_pb.ts";
import { minuteText } from "#wire/common-codec.ts";
import { defineCommand } from "../command.ts";
import { changeOptions } from "../node-options.ts";

export const certificateRenew = defineCommand({
  summary: "Orders a certificate again now, with a new key.",
  description:
    "The cluster renews certificates by itself. Use this after you have fixed the cause of a failed order, or to replace a key. The present certificate serves until the new one arrives. `blixard certificate get` shows the result.",
  arguments: { name: { description: "Name or ID of the certificate.", complete: { kind: "certificate" } } },
  options: changeOptions,
  examples: { "Try again after a change in DNS": "blixard certificate renew shop" },
  async run({ node, printer }, { name }, { operationId = "" }) {
    const certificate = await node.client(CertificateService).renewCertificate({ name, operationId });
    const { metadata, assigned, status } = certificate;
    await printer.outcome(CertificateSchema, certificate, `certificate ${metadata?.name} will be renewed`);
    if (assigned?.order?.state === "rate_limited")
      await printer.warn(`The authority limits its orders, so it waits until ${minuteText(status?.nextOrderTime)}.`);
    if (assigned?.obstacle) await printer.warn(assigned.obstacle);
  },
});
