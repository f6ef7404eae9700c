/**
 * Refuses to start a copy of a server's data directory while the server runs on another machine. Both would be the same
 * member of the consensus and disturb each other. Other nodes are refused when they register.
 *
 * The node's certificate contains the addresses that it had at its last start. If the machine has another address now,
 * and the node still answers at one of the earlier ones, this is a copy.
 */
import { once } from "node:events";
import { X509Certificate } from "node:crypto";
import { connect } from "node:tls";
import type { Clock } from "#base/clock.ts";
import { succeeds, withDeadline } from "#base/waiting.ts";
import { nodeRunsElsewhere } from "#store/repositories/node-repository.ts";
import type { ServerAddress } from "#base/url-parts.ts";
import { clientTlsOptions } from "#trust/tls-options.ts";
import { readIntactTrustMaterial, type TrustMaterial } from "#trust/trust-material.ts";
import type { NodeIdentity } from "../files/data-directory.ts";
import { ownAddresses } from "../addresses/advertised-address.ts";
import { ownTrustFiles } from "../files/tls-files.ts";
import type { NodeEnvironment } from "../node-environment.ts";

const ANSWER_TIMEOUT_MS = 1_000;

/** @throws BlixardError NODE_ID_TAKEN */
export async function refuseCopy(node: NodeIdentity & Pick<NodeEnvironment, "config" | "clock">): Promise<void> {
  const { config, clock, nodeId, clusterId } = node;
  const { dataDir, bind } = config.node;
  const material = await readIntactTrustMaterial(ownTrustFiles(dataDir, "node"));
  const [ownAddress = ""] = await ownAddresses(config);
  const certificate = material === undefined ? undefined : new X509Certificate(material.certificatePem);
  if (material === undefined || certificate === undefined || certificate.checkIP(ownAddress) !== undefined) return;
  const earlier = [...(certificate.subjectAltName ?? "").matchAll(/IP Address:([^,\s]+)/g)].map(
    ([, host = ""]) => host,
  );
  const answers = earlier.map((host) => isNodeAt({ host, port: bind.port }, material, { nodeId, clusterId }, clock));
  if ((await Promise.all(answers)).includes(true)) throw nodeRunsElsewhere(nodeId);
}

/** Returns whether a node of the cluster listens at the address: the one with `nodeId`, or any if that is undefined. */
export async function isNodeAt(
  address: ServerAddress,
  material: TrustMaterial,
  expected: Pick<NodeIdentity, "clusterId"> & Partial<Pick<NodeIdentity, "nodeId">>,
  clock: Clock,
): Promise<boolean> {
  const options = clientTlsOptions(material, { ...expected, acceptsAgent: () => true, now: () => clock.now() });
  const socket = connect({ ...options, ...address, ALPNProtocols: ["h2"] });
  socket.on("error", () => undefined);
  try {
    return await succeeds(
      withDeadline(clock, ANSWER_TIMEOUT_MS, undefined, (signal) => once(socket, "secureConnect", { signal })),
    );
  } finally {
    socket.destroy();
  }
}
