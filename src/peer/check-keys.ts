/** Asks servers which keys of callers they accept. Every server can answer, also without a quorum. */
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { CallerRole, type Grants } from "#gen/api/blixard/v1/method_rules_pb.ts";
import type { KeyAccess } from "#model/access/access.ts";
import type { Clock } from "#base/clock.ts";
import { atMost, succeeds } from "#base/waiting.ts";
import type { PresentedKey } from "#trust/certificate-holder.ts";
import type { KeyAnswers } from "#trust/checked-keys.ts";
import { grantsFromMessage } from "#wire/enum-codec.ts";
import type { PeerConnections } from "./peer-connections.ts";
import type { ServerList } from "./server-list.ts";

export interface CheckKeysOptions {
  readonly peers: Pick<PeerConnections, "client">;
  readonly servers: Pick<ServerList, "current" | "all">;
  readonly clock: Clock;
}

/** The current server is preferred, because it confirms the heartbeats and so is up to date. */
const HEAD_START_MS = 500;
const TIMEOUT_MS = 5_000;

/** Undefined if no server has answered. */
export async function checkKeys(
  { peers, servers, clock }: CheckKeysOptions,
  keys: readonly PresentedKey[],
  signal: AbortSignal,
): Promise<KeyAnswers | undefined> {
  const request = {
    keys: keys.map(({ identity, fingerprint }) => ({
      owner:
        identity.kind === "node"
          ? { case: "nodeId" as const, value: identity.nodeId }
          : { case: "userName" as const, value: identity.name },
      fingerprint,
    })),
  };
  async function ask(server: string): Promise<KeyAnswers> {
    // A node that stops must not open new connections.
    signal.throwIfAborted();
    const client = peers.client(MembershipService, server);
    const { grants, accessRevision } = await client.checkKeys(request, { signal, timeoutMs: TIMEOUT_MS });
    return { roles: grants.map(accessOf), accessRevision };
  }

  const { current, all } = servers;
  const preferred = ask(current);
  if ((await atMost(clock, HEAD_START_MS, succeeds(preferred))) === true) return preferred;
  return Promise.any([preferred, ...all.filter((server) => server !== current).map(ask)]).catch(() => undefined);
}

function accessOf(grants: Grants): KeyAccess | undefined {
  if (grants.role === CallerRole.NODE) return "node";
  if (grants.role === CallerRole.SERVER) return "server";
  const user = grantsFromMessage(grants);
  return user.role === undefined && user.projects === undefined ? undefined : user;
}
