/**
 * Connects this node to its cluster, in the role stored in the data directory. If a server's own member does not start,
 * the node works through the other servers meanwhile, because its guests need an agent:
 *
 *   no member ───────────────────────────► agent
 *   member ─► serves ────────────────────► server
 *          └► not yet, another answers ──► agent ─► it serves ─► the node starts again as a server
 */
import type { Config } from "#config/config.ts";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import { finishRecovery } from "#store/etcd/member/recover-member.ts";
import type { EtcdSupervisor } from "#store/etcd/member/supervisor.ts";
import { readClusterPlace } from "./files/cluster-place.ts";
import type { ClusterSide, StartEnvironment } from "./cluster-side.ts";
import { hasExpiredCertificate } from "./join-by-invitation.ts";
import type { KnownNodesBoard } from "./telemetry/known-nodes.ts";
import type { Lifecycle } from "./lifecycle.ts";
import { refuseCopy } from "./refuse-copy.ts";
import { startJoined, type StartingMember } from "./start-joined.ts";
import { startServer } from "./server/start-server.ts";
import { startMember } from "./start-store.ts";
import { waitForMember } from "./wait-for-member.ts";

const MEMBER_STOP_TIMEOUT_MS = 10_000;

/** A member with such a problem may work again later, and the rest of the node does not depend on it. */
const memberTroubles: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "STORE_UNAVAILABLE",
  "QUORUM_LOST",
  "DATA_DIRECTORY_CORRUPT",
  "DISK_FULL",
  "RESOURCES_EXHAUSTED",
  "MEMBER_REMOVED",
]);

export async function startClusterSide(
  environment: StartEnvironment,
  known: KnownNodesBoard,
  lifecycle: Lifecycle,
  signal: AbortSignal,
): Promise<ClusterSide> {
  const { config, clock, telemetry } = environment;
  // Before anything else, because the node's role depends on its data.
  const keptAt = await finishRecovery(config.node.dataDir, clock.now());
  if (keptAt !== undefined) telemetry.logger.warn(`now uses the recovered data; the old data is in ${keptAt}`);
  const { kind, servers } = await readClusterPlace(config, clock.now());
  if (kind === "agent") return startJoined(environment, { servers, member: undefined }, lifecycle);
  if (hasExternalStore(config))
    return startServer(environment, { known, servers, member: undefined }, lifecycle, signal);
  await refuseCopy(environment);
  const own = startOwnMember(environment, lifecycle, signal);
  if (servers.length === 0) {
    return startServer(environment, { known, servers, member: await own.serving }, lifecycle, signal);
  }
  const member =
    kind === "joining"
      ? undefined
      : await waitForMember({
          starting: own.serving.catch(ignoreTrouble),
          // A server that was off for months can renew its certificate only with its own member.
          servers: (await hasExpiredCertificate(config, clock)) ? [] : servers,
          clock,
          logger: telemetry.logger,
        });
  signal.throwIfAborted();
  if (member !== undefined) return startServer(environment, { known, servers, member }, lifecycle, signal);
  telemetry.logger.warn("this node's consensus member does not serve yet: the node works through other servers");
  return startJoined(environment, { servers, member: own }, lifecycle);
}

/** It may take long to start, but must still end with the node. */
function startOwnMember(
  environment: StartEnvironment,
  lifecycle: Lifecycle,
  signal: AbortSignal,
): StartingMember<EtcdSupervisor> {
  const stopping = new AbortController();
  const cancel = (): void => stopping.abort();
  const serving = startMember(environment, lifecycle, AbortSignal.any([signal, stopping.signal]));
  // Awaited by the code that uses the member. Until then, an error must not count as unhandled.
  serving.catch(() => undefined);
  const stop = async (): Promise<void> => {
    cancel();
    await serving.catch(() => undefined);
  };
  lifecycle.started({ name: "start of etcd", stop, stopTimeoutMs: MEMBER_STOP_TIMEOUT_MS });
  return { serving, cancel };
}

/** @throws the error, if the node cannot work like this */
function ignoreTrouble(error: unknown): undefined {
  if (!(error instanceof BlixardError) || !memberTroubles.has(error.code)) throw error;
}

function hasExternalStore({ store }: Config): boolean {
  return store.endpoints !== undefined;
}
