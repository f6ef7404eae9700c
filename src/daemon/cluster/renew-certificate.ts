/** Keeps one of this node's certificates valid while the node runs, and shows when it expires. */
import type { Telemetry } from "#telemetry/port.ts";
import {
  type CertificateRenewer,
  type CertificateRenewerOptions,
  createCertificateRenewer,
} from "#trust/certificate-renewer.ts";
import { type TrustMaterial, writeTrustMaterial } from "#trust/trust-material.ts";
import { ownTrustFiles } from "../files/tls-files.ts";
import { reportCertificates } from "../telemetry/certificate-expirations.ts";
import type { NodeEnvironment } from "../node-environment.ts";

export interface OwnCertificate extends Pick<CertificateRenewerOptions, "renew" | "onChanged"> {
  /** `node` for the API port, `peer` for etcd. */
  readonly name: "node" | "peer";
  /** The certificate that is stored now. */
  readonly material: TrustMaterial;
}

/** The caller starts and stops it. */
export function createRenewer(
  { config, clock, random, telemetry }: NodeEnvironment & { readonly telemetry: Telemetry },
  { name, material, renew, onChanged }: OwnCertificate,
): CertificateRenewer {
  const report = ({ certificatePem }: TrustMaterial): void =>
    reportCertificates(telemetry.metrics, name, [certificatePem]);
  report(material);
  return createCertificateRenewer({
    material,
    clock,
    tasks: telemetry.tasks,
    random,
    renew,
    onChanged,
    async save(next) {
      await writeTrustMaterial(ownTrustFiles(config.node.dataDir, name), next);
      report(next);
    },
    onFailure: (error, expireTimeMs) =>
      telemetry.logger.warn(
        `the ${name} certificate could not be renewed; it expires at ${new Date(expireTimeMs).toISOString()}`,
        {},
        error,
      ),
  });
}
