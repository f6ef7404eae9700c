/**
 * Renews the certificate of `blixard login` when a command is used in the last third of its lifetime, so that people who
 * use the CLI, and programs that use the client, never need another token.
 */
import { X509Certificate } from "node:crypto";
import type { Client } from "@connectrpc/connect";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { planRenewal } from "#trust/plan-renewal.ts";
import type { TraceSources } from "../trace/command-trace.ts";
import { openContextFiles } from "./contexts.ts";
import type { NodeAddress } from "./find-node.ts";

/** The timeout is short, because the user waits for the renewal. */
const TIMEOUT_MS = 3_000;
const DAY_MS = 86_400_000;
const WARN_BEFORE_DAYS = 30;

/** Resolves with whether it has stored a new certificate. Never throws. After a failure, the next call tries again. */
export async function renewLogin(
  clientOf: (service: typeof AccessService) => Client<typeof AccessService>,
  address: NodeAddress,
  host: Pick<TraceSources, "environment" | "now">,
  warn?: (message: string) => Promise<void>,
): Promise<boolean> {
  if (address.kind !== "cluster" || address.context === undefined || !("certificatePem" in address.trust)) return false;
  // The client for programs also runs on Node.js 20, which lacks `validToDate`.
  const expireTimeMs = Date.parse(new X509Certificate(address.trust.certificatePem).validTo);
  if (planRenewal({ holder: "user", expireTimeMs }, 0, host.now()) > 0) return false;
  // It has its own signal, because Ctrl-C is the normal end of some commands.
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  try {
    // The key stays the same, because other commands may renew the certificate at the same time, also on machines that
    // got a copy of this login.
    const { certificate, authorities } = await clientOf(AccessService).renewLogin({}, { signal });
    const files = openContextFiles(host.environment);
    const renewed = { ...address.trust, certificatePem: certificate, authoritiesPem: authorities };
    await files.write(await files.read(address.context), renewed);
    return true;
  } catch {
    const days = Math.floor((expireTimeMs - host.now()) / DAY_MS);
    if (days >= WARN_BEFORE_DAYS) return false;
    await warn?.(
      `your certificate expires in ${days} days and could not be renewed; \`blixard login TOKEN@HOST:PORT\` creates a new one`,
    );
    return false;
  }
}
