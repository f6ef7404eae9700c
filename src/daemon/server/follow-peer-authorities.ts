/** Keeps this server's member on the authorities for peers that the store names, and reports that during a replacement. */
import type { Clock } from "#base/clock.ts";
import type { Repetition, Tasks } from "#base/tasks.ts";
import type { WakeSignal } from "#base/wake-signal.ts";
import type { AuthorityReplacer } from "#control/access/authority-replacer.ts";
import type { AuthorityState } from "#model/access/authority.ts";
import { fulfils, type HeldTrust } from "#model/cluster/held-trust.ts";
import type { ReloadAuthorities } from "#store/etcd/member/authority-reloader.ts";
import { heldTrust, wantedTrust } from "#trust/authority-replacement.ts";
import { bundleAuthorities } from "#trust/authority-rotation.ts";
import type { CertificateRenewer } from "#trust/certificate-renewer.ts";
import { fingerprintOfAuthority } from "#trust/join-token.ts";

export interface PeerAuthoritiesOptions {
  /** This renews the member's certificate. */
  readonly renewer: CertificateRenewer;
  readonly replacer: Pick<AuthorityReplacer, "tendKey">;
  readonly cached: () => { readonly authorities: AuthorityState; readonly reported: HeldTrust | undefined };
  readonly readAuthorities: (signal: AbortSignal) => Promise<AuthorityState>;
  /** Undefined for an external store, which does not use these authorities. */
  readonly reload: ReloadAuthorities | undefined;
  readonly report: (held: HeldTrust, signal: AbortSignal) => Promise<void>;
  /** Woken when the authorities may have changed. */
  readonly wake: WakeSignal;
  readonly clock: Clock;
  readonly tasks: Tasks;
}

const INTERVAL_MS = 60_000;
const BUSY_INTERVAL_MS = 1_000;

export function followPeerAuthorities(options: PeerAuthoritiesOptions): Repetition {
  const { renewer, replacer, cached, reload, wake, clock, tasks } = options;

  /** It reads the store, because a cache that lags behind could bring a dropped authority back. */
  async function updateFiles(signal: AbortSignal): Promise<void> {
    const state = await options.readAuthorities(signal);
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
    const { authorities, reported } = cached();
    const { replacement } = authorities;
    if (authorities.peers.length === 0) return BUSY_INTERVAL_MS;
    await replacer.tendKey(authorities, { signal });
    if (reload === undefined) return replacement === undefined ? INTERVAL_MS : BUSY_INTERVAL_MS;
    if (!fulfils(heldTrust(renewer.material), wantedTrust(authorities, "peers"))) await updateFiles(signal);
    const held = heldTrust(renewer.material);
    // Without a key that they trust, a new member cannot finish joining before the others have restarted.
    const isInUse = await reload(signal, replacement?.hasLostKey);
    if (replacement === undefined) return INTERVAL_MS;
    if (isInUse && !fulfils(reported, held)) await options.report(held, signal);
    return BUSY_INTERVAL_MS;
  });
}
