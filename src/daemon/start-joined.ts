/**
 * An agent's part of the cluster: everything goes through the API of the servers. The node stores a certificate and a
 * list of servers. When the cluster gives it a consensus member, it prepares the member and restarts as a server.
 */
import { join } from "node:path";
import { createAgentServices } from "#api/api-services.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import type { MemberInvitation } from "#model/cluster/consensus.ts";
import { BlixardError } from "#base/errors.ts";
import { pause } from "#base/waiting.ts";
import { checkKeys } from "#peer/check-keys.ts";
import { createMeshHealth } from "#peer/mesh-health.ts";
import { acceptInvitation, readOwnMemberId, readRetiredMemberId } from "#store/etcd/member/membership.ts";
import { requestCertificate } from "#trust/certificate-keeper.ts";
import { createCheckedKeys } from "#trust/checked-keys.ts";
import { type TrustMaterial, readTrustMaterial, trustFilesIn, writeTrustMaterial } from "#trust/trust-material.ts";
import type { ClusterSide, StartEnvironment } from "./cluster-side.ts";
import { keepCertificate } from "./keep-certificate.ts";
import type { Lifecycle } from "./lifecycle.ts";
import { observePeers } from "./telemetry/observe-peers.ts";
import { reachServers } from "./reach-servers.ts";
import { startMember } from "./start-store.ts";
import { ownAddresses } from "./start-trust.ts";
import { createCardinalityReader } from "./telemetry/telemetry-inspection.ts";

const MEMBER_STOP_TIMEOUT_MS = 10_000;
const NEXT_TRY_MS = 10_000;

export interface StartJoinedOptions {
  /** `host:port`, at least one. */
  readonly servers: readonly string[];
  /** This node's own member, which is still starting. Undefined: it has none. */
  readonly member: StartingMember | undefined;
}

export interface StartingMember<Supervisor = unknown> {
  /** Resolves when it serves. */
  readonly serving: Promise<Supervisor>;
  readonly cancel: () => void;
}

/** @throws BlixardError DATA_DIRECTORY_CORRUPT */
export async function startJoined(
  environment: StartEnvironment,
  { servers, member }: StartJoinedOptions,
  lifecycle: Lifecycle,
): Promise<ClusterSide> {
  const { config, identity, telemetry, clock } = environment;
  const { dataDir } = config.node;
  const trustDirectory = join(dataDir, "trust");
  const material = await readTrustMaterial(trustFilesIn(trustDirectory, "node"));
  if (material === undefined) throw withoutCertificate(trustDirectory);
  const addresses = [...(await ownAddresses(config))];

  const trust = (): TrustMaterial => keeper.material;
  const reached = reachServers(environment, { trust, known: servers, own: undefined }, lifecycle);
  const { peers, servers: list, controlPlane } = reached;
  const keeper = keepCertificate(
    environment,
    {
      name: "node",
      material,
      async renew(certificateRequest, signal) {
        const client = peers.client(MembershipService, list.current);
        const { certificate, authorities } = await client.renew({ certificateRequest, addresses }, { signal });
        return { certificatePem: certificate, authoritiesPem: authorities };
      },
    },
    lifecycle,
  );
  const callers = createCheckedKeys({
    clusterId: identity.clusterId,
    authoritiesPem: () => trust().authoritiesPem,
    clock,
    ask: (keys, signal) => checkKeys({ peers, servers: list, clock }, keys, signal),
  });
  lifecycle.started({ name: "keys of callers", stop: () => callers.stop(), stopTimeoutMs: 1_000 });
  telemetry.tracing.run(undefined, () => callers.start());

  const stopping = new AbortController();
  let becoming: Promise<void> | undefined;
  const stop = async (): Promise<void> => {
    stopping.abort(new BlixardError("SHUTTING_DOWN", "the node is stopping"));
    await becoming;
  };
  lifecycle.started({ name: "consensus member to be", stop, stopTimeoutMs: MEMBER_STOP_TIMEOUT_MS });
  const retiredMemberId = await readRetiredMemberId(dataDir);
  /** The member that starts. It would wait forever if the cluster has replaced it. */
  let starting = { memberId: await readOwnMemberId(dataDir), cancel: member?.cancel };

  /**
   * The member joins and gets its vote while this node is still an agent. Otherwise its guests would lose their lease
   * meanwhile. The restart as a server is then fast.
   */
  async function becomeServer(invitation: MemberInvitation): Promise<void> {
    const replaced = new AbortController();
    starting = { memberId: invitation.memberId, cancel: () => replaced.abort() };
    const client = peers.client(MembershipService, list.current);
    const peer = await requestCertificate(async (certificateRequest) => {
      const { certificate, authorities } = await client.certifyMember({ certificateRequest, addresses });
      return { certificatePem: certificate, authoritiesPem: authorities };
    });
    await writeTrustMaterial(trustFilesIn(trustDirectory, "peer"), peer);
    await acceptInvitation(dataDir, invitation, clock.now());
    await startMember(environment, lifecycle, AbortSignal.any([stopping.signal, replaced.signal]));
  }

  async function startAgainAfter(serving: Promise<unknown>): Promise<void> {
    try {
      await serving;
      telemetry.logger.info("this node is now a server: its consensus member can vote");
      environment.startAgain();
    } catch (error) {
      if (stopping.signal.aborted) return;
      telemetry.logger.warn("this node cannot become a server yet", {}, error);
      await pause(clock, NEXT_TRY_MS, stopping.signal);
      becoming = undefined;
    }
  }
  becoming = member === undefined ? undefined : startAgainAfter(member.serving);

  return {
    storeKind: "remote",
    peers,
    controlPlane,
    tls: { material: trust, identify: callers.identify },
    onAccessChanged: callers.onChanged,
    tunnels: [],
    outdatedSinceMs: () => undefined,
    follow({ servers: known, serverPart, accessRevision }) {
      reached.update(known);
      callers.follow(accessRevision);
      const invitation = serverPart?.invitation;
      if (invitation === undefined || invitation.memberId === retiredMemberId) return;
      if (starting.memberId !== invitation.memberId) starting.cancel?.();
      becoming ??= startAgainAfter(becomeServer(invitation));
    },
    isSchedulable: () => undefined,
    joined() {
      const health = telemetry.tracing.run(undefined, () =>
        observePeers(telemetry, identity.nodeId, createMeshHealth({ peers, clock, addresses: () => list.all })),
      );
      lifecycle.started({ name: "peers' health", stop: () => health[Symbol.dispose](), stopTimeoutMs: 1_000 });
    },
    // Images come from servers, which have all of them.
    imageHolders: () => list.all,
    // An agent gets images only from servers.
    restoreImages: () => Promise.resolve(),
    services: ({ agent, images, doctor }) =>
      createAgentServices({
        peers,
        servers: list,
        localMachines: agent,
        images,
        doctor,
        clock,
        nodeId: identity.nodeId,
        traces: telemetry.recorder,
        logLevel: telemetry,
        cardinality: createCardinalityReader(telemetry, () => agent.vms.length),
      }),
  };
}

function withoutCertificate(directory: string): BlixardError {
  return new BlixardError("DATA_DIRECTORY_CORRUPT", `${directory} has no certificate of this node`, {
    hint: "Join the cluster again: `blixard cluster token create --role node --name NODE` on another node, then `blixard node run --join TOKEN@HOST:PORT` here.",
  });
}
