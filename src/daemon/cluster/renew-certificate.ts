/** Keeps one of this node's certificates valid while the node runs, and shows when it expires. */
import {
  type CertificateRenewer,
  type CertificateRenewerOptions,
  createCertificateRenewer,
} from "#trust/certificate-renewer.ts";
import { type TrustMaterial, writeTrustMaterial } from "#trust/trust-material.ts";
import { ownTrustFiles } from "../files/tls-files.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { reportCertificates } from "../telemetry/certificate-expirations.ts";

export interface OwnCertificate extends Pick<CertificateRenewerOptions, "renew" | "onChanged"> {
  /** `node` for the API port, `peer` for etcd. */
  readonly name: "node" | "peer";
  /** The certificate that is stored now. */
  readonly material: TrustMaterial;
}

/** The caller starts and stops it. */
export function createRenewer(
  environment: StartEnvironment,
  { name, ...certificate }: OwnCertificate,
): CertificateRenewer {
  const { config, telemetry, logger } = environment;
  const report = ({ certificatePem }: TrustMaterial): void =>
    reportCertificates(telemetry.metrics, name, [certificatePem]);
  report(certificate.material);
  return createCertificateRenewer({
    ...environment,
    ...certificate,
    async save(next) {
      await writeTrustMaterial(ownTrustFiles(config.node.dataDir, name), next);
      report(next);
    },
    onFailure(error, expireTimeMs) {
      const expiry = new Date(expireTimeMs).toISOString();
      logger.warn(`the ${name} certificate could not be renewed; it expires at ${expiry}`, {}, error);
    },
  });
}
