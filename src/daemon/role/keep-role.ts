/**
 * Starts and stops the parts of a server, beside an agent that keeps running.
 *
 *     ┌─► agent ── invited, or has a member ──► the member starts ── it serves ──► server ─┐
 *     └──────────────────── the member was removed, or cannot run ◄────────────────────────┘
 *
 * The member may take any time to start: a new one waits for its vote, and after a power failure each one waits for a
 * majority. Meanwhile the node works through other servers.
 *
 * Restarting all parts in the new role would need less code. But it would break every migration, disk copy, console and
 * import of the node, and take a new voter away just when the quorum counts on it.
 */
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { atMost, pause, unlessAborted } from "#base/waiting.ts";
import type { Config } from "#config/schema.ts";
import type { ImageStore } from "#image/image-store.ts";
import type { MemberInvitation } from "#model/cluster/consensus.ts";
import type { LeaseGrant } from "#model/cluster/lease-grant.ts";
import { acceptInvitation, readOwnMemberId, readRetiredMemberId } from "#store/etcd/member/membership.ts";
import { finishRecovery } from "#store/etcd/member/recover-member.ts";
import { requestCertificate } from "#trust/certificate-renewer.ts";
import { writeTrustMaterial } from "#trust/trust-material.ts";
import { ownAddresses } from "../addresses/advertised-address.ts";
import { certifyMember } from "../cluster/certify-member.ts";
import type { ClusterLink } from "../cluster/cluster-link.ts";
import { hasValidCertificate } from "../cluster/join-by-invitation.ts";
import { refuseCopy } from "../cluster/refuse-copy.ts";
import { readClusterPlace } from "../files/cluster-place.ts";
import { ownTrustFiles } from "../files/tls-files.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { fetchKeyFile, forgetKeyFile } from "../secret/server-keyring.ts";
import { runServer } from "../server/run-server.ts";

export interface Role {
  /** Call this with each confirmed heartbeat, which says whether the cluster has a member for this node. */
  follow(grant: LeaseGrant): void;
}

/**
 * A server's start waits this long for its member, so that a usual restart does not change the role twice. After the
 * daemon was killed, guests end 12 s after the last heartbeat.
 */
const PATIENCE_MS = 4_000;
const NEXT_TRY_MS = 10_000;
/** This delay applies after the cluster has removed or replaced the member. */
const NEXT_MEMBER_MS = 1_000;
/** This limit applies to all server parts together. Each has its own limit, too. */
const STOP_TIMEOUT_MS = 25_000;

/** A member with such a problem may work again later, and the rest of the node does not depend on it. */
const memberTroubles: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "STORE_UNAVAILABLE",
  "QUORUM_LOST",
  "DATA_DIRECTORY_CORRUPT",
  "DISK_FULL",
  "RESOURCES_EXHAUSTED",
  "MEMBER_REMOVED",
]);

/**
 * Resolves when the node can register: as a server, or through other servers.
 * @throws BlixardError why its server parts cannot start, if it needs them or the operator has to act
 */
export async function keepRole(
  environment: StartEnvironment,
  { link, images }: { readonly link: ClusterLink; readonly images: ImageStore },
  lifecycle: Lifecycle,
  signal: AbortSignal,
): Promise<Role> {
  const { config, clock, telemetry, logger } = environment;
  const { dataDir } = config.node;
  const { kind, needsOwnStore } = await readFirstRole(environment);

  const stopping = new AbortController();
  const firstServing = Promise.withResolvers<void>();
  let isStarted = false;
  let invitation: MemberInvitation | undefined;
  let hasGrant = false;
  let invited = Promise.withResolvers<void>();
  /** A member would wait forever if the cluster has replaced it. */
  let starting: { readonly memberId: string | undefined; readonly replaced: AbortController } | undefined;

  /** Runs the server parts until the member is gone or the node stops. @throws why they did not start, or ended */
  async function serve(): Promise<void> {
    const replaced = new AbortController();
    starting = { memberId: await readOwnMemberId(dataDir), replaced };
    await runServer(environment, {
      link,
      images,
      stopping: stopping.signal,
      cancelStart: replaced.signal,
      onServing() {
        starting = undefined;
        if (isStarted) logger.info("this node is now a server");
        firstServing.resolve();
      },
    });
  }

  /** Resolves when the data directory has a member that is worth starting. */
  async function awaitMember(): Promise<void> {
    for (;;) {
      invited = Promise.withResolvers();
      const place = await readClusterPlace(config, clock.now());
      const current = invitation;
      const isConfirmed = hasGrant;
      if (current !== undefined && current.memberId !== (await readRetiredMemberId(dataDir))) {
        await certifyNewMember(config, link, stopping.signal);
        await fetchKeyFile(dataDir, link, [link.servers.current, ...link.servers.all]);
        await acceptInvitation(dataDir, current, clock.now());
        return;
      }
      if (place.kind === "server") return;
      // After all servers have lost their members, nobody answers, and a recovery needs the key.
      if (isConfirmed && current === undefined) await forgetKeyFile(dataDir);
      await unlessAborted(invited.promise, stopping.signal);
    }
  }

  /** @throws only if the server parts do not stop cleanly with the node */
  async function run(first: Promise<void>): Promise<void> {
    for (let period = first; ; period = awaitMember().then(serve)) {
      await period.catch(waitAfter);
      if (stopping.signal.aborted) return;
    }
  }

  async function waitAfter(error: unknown): Promise<void> {
    if (stopping.signal.aborted) {
      if (error instanceof AggregateError) throw error;
      return;
    }
    const isPlanned = error instanceof BlixardError && (error.code === "MEMBER_REMOVED" || error.code === "CANCELLED");
    if (isStarted && !isPlanned)
      logger.warn("this node cannot be a server now; it works through other servers", {}, error);
    await pause(clock, isPlanned ? NEXT_MEMBER_MS : NEXT_TRY_MS, stopping.signal);
  }

  const first = kind === "agent" ? Promise.resolve() : serve();
  // Later changes of the role do not belong to the trace of the start.
  const running = telemetry.tracing.run(undefined, () => run(first));
  const stop = (): Promise<void> => {
    stopping.abort(new BlixardError("SHUTTING_DOWN", "the node is stopping"));
    return running;
  };
  lifecycle.started("server parts", stop, STOP_TIMEOUT_MS);

  const serving = unlessAborted(Promise.race([firstServing.promise, first]), signal);
  if (needsOwnStore) await serving;
  else if (kind === "server") await waitBriefly(environment, serving);
  // `run` reports its errors.
  else serving.catch(() => undefined);
  await link.loadCertificate();
  isStarted = true;

  return {
    follow({ serverPart }) {
      const next = serverPart?.invitation;
      if (!hasGrant || next?.memberId !== invitation?.memberId) invited.resolve();
      hasGrant = true;
      invitation = next;
      if (next !== undefined && starting !== undefined && starting.memberId !== next.memberId)
        starting.replaced.abort(new BlixardError("CANCELLED", "the cluster has replaced the member"));
    },
  };
}

/** Gets and stores the certificate for the member that the cluster has added. It can be repeated. */
async function certifyNewMember(
  config: Config,
  { toServers, servers }: ClusterLink,
  signal: AbortSignal,
): Promise<void> {
  const addresses = [...(await ownAddresses(config))];
  const material = await requestCertificate((certificateRequest) =>
    certifyMember(toServers, [servers.current, ...servers.all], { certificateRequest, addresses }, signal),
  );
  await writeTrustMaterial(ownTrustFiles(config.node.dataDir, "peer"), material);
}

/** Reads the role in which the node starts, and whether it has no other server to work through. */
async function readFirstRole(environment: StartEnvironment) {
  const { config, clock, telemetry } = environment;
  // A recovery must end first, because the node's role depends on its data.
  const oldDataPath = await finishRecovery(config.node.dataDir, clock.now());
  if (oldDataPath !== undefined)
    telemetry.logger.warn(`now uses the recovered data; the old data is in ${oldDataPath}`);
  const { kind, servers } = await readClusterPlace(config, clock.now());
  const hasExternalStore = config.store.endpoints !== undefined;
  if (kind !== "agent" && !hasExternalStore) await refuseCopy(environment);
  return { kind, needsOwnStore: servers.length === 0 || hasExternalStore };
}

/**
 * A server that knows others need not wait long for its member.
 * @throws errors of `serving` that will not pass by themselves
 */
async function waitBriefly({ config, clock, logger }: StartEnvironment, serving: Promise<void>): Promise<void> {
  const isOver = serving.then(
    () => true,
    (error: unknown) => {
      if (!(error instanceof BlixardError) || !memberTroubles.has(error.code)) throw error;
      if (error.code !== "MEMBER_REMOVED") logger.warn("this node's consensus member does not start", {}, error);
      return true;
    },
  );
  if ((await atMost(clock, PATIENCE_MS, isOver)) === true) return;
  logger.warn(
    "this node's consensus member does not serve yet: the node works through other servers, and for that a majority of the servers must run",
  );
  // A server that was off for months can renew its certificate only with its own member.
  if (!(await hasValidCertificate(config, clock))) await isOver;
}
