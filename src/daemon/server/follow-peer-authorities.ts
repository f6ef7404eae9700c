/**
 * Keeps this server's member on the authorities for peers that the store names, and reports that during a replacement.
 * After an upgrade, it also marks the authority for nodes.
 */
import type { Repetition } from "#base/tasks.ts";
import type { WakeSignal } from "#base/wake-signal.ts";
import { areMarked } from "#control/access/mark-authorities.ts";
import { fulfils } from "#model/cluster/held-trust.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import type { ReloadAuthorities } from "#store/etcd/member/authority-reloader.ts";
import { heldTrust, wantedTrust } from "#trust/authority-replacement.ts";
import { bundleAuthorities } from "#trust/authority-rotation.ts";
import type { CertificateRenewer } from "#trust/certificate-renewer.ts";
import { fingerprintOfAuthority } from "#trust/join-token.ts";
import type { StartEnvironment } from "../node-environment.ts";
import type { ServerAccess } from "./server-access.ts";

export interface PeerAuthoritiesOptions extends ServerAccess {
  /** This renews the member's certificate. */
  readonly renewer: CertificateRenewer;
  readonly cache: WatchCache;
  /** Undefined for an external store, which does not use these authorities. */
  readonly reload: ReloadAuthorities | undefined;
  /** Woken when the authorities may have changed. */
  readonly wake: WakeSignal;
}

const INTERVAL_MS = 60_000;
const UPGRADE_INTERVAL_MS = 5_000;
const BUSY_INTERVAL_MS = 1_000;

export function followPeerAuthorities(
  { nodeId, clock, tasks }: StartEnvironment,
  options: PeerAuthoritiesOptions,
): Repetition {
  const { renewer, replacer, membership, cache, reload, wake } = options;

  /** It reads the store, because a cache that lags behind could bring a dropped authority back. */
  async function updateFiles(signal: AbortSignal): Promise<void> {
    const state = await options.issuer.authorities({ signal });
    const { issuer } = heldTrust(renewer.material);
    const isIssuerGood =
      ["", issuer].includes(wantedTrust(state, "peers").issuer) &&
      state.peers.map(fingerprintOfAuthority).includes(issuer);
    if (!isIssuerGood) return renewer.recertify(signal);
    // The certificate stays, because there may be no key that can sign one which the other members accept.
    const authoritiesPem = bundleAuthorities(state.peers);
    await renewer.recertify(signal, async () => ({ certificatePem: renewer.material.certificatePem, authoritiesPem }));
  }

  const warning = "the consensus member could not take over the cluster's certificate authorities";
  const backoff = { initialMs: BUSY_INTERVAL_MS, maximumMs: 10 * BUSY_INTERVAL_MS };
  return tasks.repeat({ name: "member_authorities", warning, clock, backoff, wake }, async (signal) => {
    const { authorities, nodeKeys } = cache.snapshot();
    const reported = nodeKeys.get(nodeId)?.memberTrust;
    const { replacement } = authorities;
    if (authorities.peers.length === 0) return BUSY_INTERVAL_MS;
    await replacer.tendKey(authorities, { signal });
    await options.markAuthorities(signal);
    // Nothing wakes this task when the last server has registered after its upgrade.
    const restMs = areMarked(authorities) ? INTERVAL_MS : UPGRADE_INTERVAL_MS;
    if (reload === undefined) return replacement === undefined ? restMs : BUSY_INTERVAL_MS;
    if (!fulfils(heldTrust(renewer.material), wantedTrust(authorities, "peers"))) await updateFiles(signal);
    const held = heldTrust(renewer.material);
    // Without a key that they trust, a new member cannot finish joining before the others have restarted.
    const isInUse = await reload(signal, replacement?.hasLostKey);
    if (replacement === undefined) return restMs;
    if (isInUse && !fulfils(reported, held)) await membership.reportTrust(nodeId, "memberTrust", held, { signal });
    return BUSY_INTERVAL_MS;
  });
}
