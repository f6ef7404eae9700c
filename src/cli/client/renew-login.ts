/**
 * Renews the certificate of `blixard login` when a command is used in the last third of its lifetime, so that people who
 * use the CLI never need another token.
 */
import { X509Certificate } from "node:crypto";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { planRenewal } from "#trust/plan-renewal.ts";
import { openContextFiles } from "./contexts.ts";
import type { NodeAddress } from "./find-node.ts";
import type { NodeConnection } from "./node-connection.ts";

export interface RenewLoginHost {
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly now: () => number;
  readonly warn: (message: string) => Promise<void>;
}

/** The command has already done its work, and the user waits. */
const TIMEOUT_MS = 3_000;
const DAY_MS = 86_400_000;
const WARN_BEFORE_DAYS = 30;

/** Never throws. After a failure, the next command tries again. */
export async function renewLogin(node: NodeConnection, address: NodeAddress, host: RenewLoginHost): Promise<void> {
  if (address.kind !== "cluster" || address.context === undefined || !("certificatePem" in address.trust)) return;
  const expireTimeMs = new X509Certificate(address.trust.certificatePem).validToDate.getTime();
  if (planRenewal({ holder: "user", expireTimeMs }, 0, host.now()) > 0) return;
  try {
    // Creating a request loads a large library. The key stays the same, because other commands may renew the certificate at
    // the same time, also on machines that got a copy of this login.
    const { requestCertificate } = await import("#trust/certificate-keeper.ts");
    const access = await node.client(AccessService);
    const renewed = await requestCertificate(async (certificateRequest) => {
      const { certificate, authorities } = await access.renewLogin({ certificateRequest }, { timeoutMs: TIMEOUT_MS });
      return { certificatePem: certificate, authoritiesPem: authorities };
    }, address.trust);
    const files = openContextFiles(host.environment);
    await files.write(await files.read(address.context), renewed);
  } catch {
    const days = Math.floor((expireTimeMs - host.now()) / DAY_MS);
    if (days >= WARN_BEFORE_DAYS) return;
    await host.warn(
      `your certificate expires in ${days} days and could not be renewed; \`blixard login TOKEN@HOST:PORT\` creates a new one`,
    );
  }
}
