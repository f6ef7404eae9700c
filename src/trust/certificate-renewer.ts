/** Renews one certificate for as long as the process runs. New connections use the new one. */
import { X509Certificate } from "node:crypto";
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { createKeyPair } from "./key-pair.ts";
import { certificateLifetimesMs, planRenewal } from "./plan-renewal.ts";
import type { TrustMaterial } from "./trust-material.ts";
import { createCertificateRequest } from "./x509.ts";

export interface IssuedCertificate {
  readonly certificatePem: string;
  readonly authoritiesPem: string;
}

export interface CertificateRenewerOptions {
  readonly material: TrustMaterial;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly random: () => number;
  /** Requests a certificate from the cluster. */
  readonly renew: (requestPem: string, signal: AbortSignal) => Promise<IssuedCertificate>;
  /** Stores it for the next start. It is used only after it was stored. */
  readonly save: (material: TrustMaterial) => Promise<void>;
  /** `material` has changed. */
  readonly onChanged?: (() => void) | undefined;
  /** A renewal failed and will be retried. */
  readonly onFailure: (error: BlixardError, expireTimeMs: number) => void;
}

export interface CertificateRenewer {
  /** The current one: another object after each renewal. */
  readonly material: TrustMaterial;
  /**
   * Renews the certificate now, because the authorities have changed. The key stays, so every node knows it already.
   * @param renew default: that of the options
   */
  recertify(signal: AbortSignal, renew?: CertificateRenewerOptions["renew"]): Promise<void>;
  start(): void;
  stop(): Promise<void>;
}

/**
 * Gets a certificate for a key, by default a new one. The key never leaves this process.
 * @param issue sends the request; the response may contain more than the certificate
 */
export async function requestCertificate<T extends IssuedCertificate>(
  issue: (requestPem: string) => Promise<T>,
  { privateKeyPem }: Pick<TrustMaterial, "privateKeyPem"> = createKeyPair(),
): Promise<T & TrustMaterial> {
  return { ...(await issue(await createCertificateRequest(privateKeyPem))), privateKeyPem };
}

/** The clock may be set, for example soon after the machine has booted, so the plan is checked at least this often. */
const LOOK_AGAIN_MS = 300_000;
const RETRY = { initialMs: 10_000, maximumMs: 3_600_000 };

export function createCertificateRenewer(options: CertificateRenewerOptions): CertificateRenewer {
  const { clock, random, tasks } = options;
  let material = options.material;
  let expireTimeMs = expireTimeOf(material);
  /**
   * When the certificate counts as expired. One that is valid for years is renewed like any other, because this is how
   * the node learns of new authorities.
   */
  let endTimeMs = limit(expireTimeMs);
  /** Random part of the renewal time, so that nodes do not renew at the same moment. */
  let moment = random();

  /** Used again after a failure, because the cluster keeps only the newest keys of a node. */
  let nextKey = createKeyPair();
  let lastTurn = Promise.resolve();

  function limit(timeMs: number): number {
    return Math.min(timeMs, clock.now() + certificateLifetimesMs.node);
  }

  /** Returns the delay until the next check. */
  async function renewWhenDue(signal: AbortSignal): Promise<number> {
    // The clock may have been ahead when the certificate arrived.
    endTimeMs = limit(endTimeMs);
    const waitMs = planRenewal({ holder: "node", expireTimeMs: endTimeMs }, moment, clock.now());
    if (waitMs > 0) return Math.min(waitMs, LOOK_AGAIN_MS);
    try {
      await inTurn(() => renewWithNextKey(signal));
      moment = random();
      // If the clock of this machine is wrong, the new certificate may be due immediately. It is still not renewed at once.
      return LOOK_AGAIN_MS;
    } catch (error) {
      if (!signal.aborted) options.onFailure(toBlixardError(error), expireTimeMs);
      throw error;
    }
  }

  async function renewWithNextKey(signal: AbortSignal): Promise<void> {
    const next = await requestCertificate((requestPem) => options.renew(requestPem, signal), nextKey);
    const nextExpireTimeMs = expireTimeOf(next);
    // A certificate from a clock that was ahead outlasts every good one, so its own end is not the measure.
    if (nextExpireTimeMs < Math.min(expireTimeMs, Math.max(endTimeMs, clock.now())))
      throw expiresEarlier(nextExpireTimeMs);
    await use(next);
    nextKey = createKeyPair();
  }

  async function use(next: TrustMaterial): Promise<void> {
    await options.save(next);
    material = next;
    expireTimeMs = expireTimeOf(next);
    endTimeMs = limit(expireTimeMs);
    options.onChanged?.();
  }

  /** One renewal at a time, so that the answer to an earlier one cannot bring an old authority back. */
  function inTurn(work: () => Promise<void>): Promise<void> {
    const done = lastTurn.then(work);
    lastTurn = done.catch(() => undefined);
    return done;
  }

  const renewals = tasks.repeat({ name: "certificate", clock, backoff: RETRY, random }, renewWhenDue);
  return {
    get material() {
      return material;
    },
    recertify: (signal, renew = options.renew) =>
      inTurn(async () => {
        const next = await requestCertificate((requestPem) => renew(requestPem, signal), material);
        // It may expire a little earlier than the present one, because the clocks of servers differ.
        if (expireTimeOf(next) <= clock.now()) throw expiresEarlier(expireTimeOf(next));
        await use(next);
      }),
    start: renewals.start,
    stop: renewals.stop,
  };
}

export function expireTimeOf({ certificatePem }: TrustMaterial): number {
  return new X509Certificate(certificatePem).validToDate.getTime();
}

function expiresEarlier(timeMs: number): BlixardError {
  const message = `the new certificate would expire earlier, at ${new Date(timeMs).toISOString()}`;
  return new BlixardError("CERTIFICATE_INVALID", message, {
    hint: "The clock of the server that issued it is months behind: `blixard node list` shows the clocks.",
  });
}
