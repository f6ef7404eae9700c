/**
 * Connects this node to the cluster, in any role. It holds the node's certificate, its connections to other nodes, and
 * its servers, which all outlive a change of role. While the node is a server, its store says which keys are accepted.
 */
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { roleOfKey } from "#control/access/role-of-key.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { checkKeys } from "#peer/check-keys.ts";
import { knockWithTcp } from "#peer/kernel-probe.ts";
import { createNodeConnections } from "#peer/node-connections.ts";
import type { CertificateRenewer, CertificateRenewerOptions } from "#trust/certificate-renewer.ts";
import { type CheckedKeys, createCheckedKeys } from "#trust/checked-keys.ts";
import { readTrustMaterial, trustFilesIn, type TrustMaterial } from "#trust/trust-material.ts";
import { createTrustedConnections, type TrustedConnections } from "#trust/trusted-connections.ts";
import { ownAddresses, planApiAddress } from "../addresses/advertised-address.ts";
import { readServers, writeServers } from "../files/cluster-place.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { createTrustFollower } from "./follow-trust.ts";
import { createRenewer } from "./renew-certificate.ts";
import { createServerLink, type ServerLink } from "./server-link.ts";

/** Its `follow` also learns the authorities from each heartbeat, and on an agent that access has changed. */
export interface ClusterLink extends ServerLink {
  readonly callers: Pick<CheckedKeys, "identify" | "onChanged" | "announceChange">;
  readonly watchConnection: TrustedConnections["watch"];
  /** The current certificate of this node. */
  readonly certificate: () => TrustMaterial;
  /** A server checks its certificate when it starts, and may issue another one. */
  setCertificate(material: TrustMaterial): Promise<void>;
  /** Uses the stored certificate, unless one was set. @throws BlixardError DATA_DIRECTORY_CORRUPT */
  loadCertificate(): Promise<void>;
}

const STOP_TIMEOUT_MS = 3_000;

/** @throws BlixardError DATA_DIRECTORY_CORRUPT */
export async function linkToCluster(environment: StartEnvironment, lifecycle: Lifecycle): Promise<ClusterLink> {
  const { config, clusterId, telemetry, clock, tasks } = environment;
  const { dataDir } = config.node;
  let renewer: CertificateRenewer | undefined;
  let saving = Promise.resolve();

  const { watch, recheck: onChanged } = createTrustedConnections(() => certificate().authoritiesPem);
  const connections = createNodeConnections(
    { clusterId, trust: certificate, watch, now: () => clock.now(), telemetry },
    (presented) => callers.identify(presented),
  );
  const { toServers } = connections;
  const link = createServerLink(environment, {
    ...connections,
    knock: knockWithTcp,
    ownAddress: await planApiAddress(config),
    savedServers: await readServers(dataDir),
    // The lists are written in order, so that the newest one remains.
    saveServers: (addresses) => void (saving = saving.then(() => saveServers(environment, addresses))),
  });
  const callers: CheckedKeys = createCheckedKeys({
    ...environment,
    authoritiesPem: () => certificate().authoritiesPem,
    lookUp(key) {
      const view = link.server?.view();
      return view && { role: roleOfKey(view, key, clock.now()), accessRevision: view.accessRevision };
    },
    ask: (keys, signal) => checkKeys({ peers: toServers, servers: link.servers, clock }, keys, signal),
  });
  callers.start();
  const trustFollower = createTrustFollower({
    renewer: () => renewer,
    report: (trust, signal) =>
      link.server?.reportTrust(trust, signal) ??
      toServers.client(MembershipService, link.servers.current).reportTrust({ trust }, { signal }),
    clock,
    tasks,
  });
  trustFollower.start();
  lifecycle.started("link to the cluster", stop, STOP_TIMEOUT_MS);

  function certificate(): TrustMaterial {
    if (renewer === undefined) throw new BlixardError("CERTIFICATE_INVALID", "this node has no certificate yet");
    return renewer.material;
  }

  const renew: CertificateRenewerOptions["renew"] = async (certificateRequest, signal) => {
    if (link.server !== undefined) return link.server.renewCertificate(certificateRequest, signal);
    const request = { certificateRequest, addresses: [...(await ownAddresses(config))] };
    const issued = await toServers.client(MembershipService, link.servers.current).renew(request, { signal });
    return { certificatePem: issued.certificate, authoritiesPem: issued.authorities };
  };

  async function stop(): Promise<void> {
    await Promise.all([callers.stop(), trustFollower.stop(), renewer?.stop()]);
    for (const each of Object.values(connections)) each.close();
    await saving;
  }

  return {
    ...link,
    callers,
    watchConnection: watch,
    get server() {
      return link.server;
    },
    setServer(next) {
      const callsEnded = link.setServer(next);
      // Renewals start only when the role is known, because it decides who renews the certificate.
      renewer?.start();
      return callsEnded;
    },
    follow(grant) {
      trustFollower.follow(grant);
      link.follow(grant);
      if (link.server === undefined) callers.follow(grant.accessRevision);
    },
    certificate,
    async setCertificate(material) {
      const earlier = renewer;
      renewer = createRenewer(environment, { name: "node", material, renew, onChanged });
      onChanged();
      await earlier?.stop();
    },
    async loadCertificate() {
      if (renewer === undefined) {
        const material = await readCertificate(join(dataDir, "trust"));
        renewer ??= createRenewer(environment, { name: "node", material, renew, onChanged });
      }
      renewer?.start();
    },
  };
}

function saveServers({ config, telemetry }: StartEnvironment, addresses: readonly string[]): Promise<void> {
  return writeServers(config.node.dataDir, addresses).catch((error: unknown) =>
    telemetry.logger.warn("could not save the addresses of the servers for the next start", {}, error),
  );
}

async function readCertificate(directory: string): Promise<TrustMaterial> {
  const material = await readTrustMaterial(trustFilesIn(directory, "node"));
  if (material !== undefined) return material;
  throw new BlixardError("DATA_DIRECTORY_CORRUPT", `${directory} has no certificate of this node`, {
    hint: "Join the cluster again: `blixard cluster token create --role node --name NODE` on another node, then `blixard node join TOKEN@HOST:PORT` here while this node is stopped.",
  });
}
