/** Identifies the certificate authorities that a node or its member uses. */
export interface HeldTrust {
  /** Hash of those that it trusts. */
  readonly bundle: string;
  /** Fingerprint of the one that has signed its certificate. In a demand, an empty one stands for any. */
  readonly issuer: string;
}

export function fulfils(held: HeldTrust | undefined, wanted: HeldTrust): boolean {
  return held?.bundle === wanted.bundle && (wanted.issuer === "" || held.issuer === wanted.issuer);
}
