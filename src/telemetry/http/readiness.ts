/** Reports whether a node is ready and, if not, what it waits for. */

export interface ReadinessCheck {
  /** Lower-case, e.g. `store`. */
  readonly name: string;
  readonly ready: boolean;
  /** Describes for humans what the check waits for. */
  readonly message?: string;
}

export interface Readiness {
  readonly ready: boolean;
  readonly checks: readonly ReadinessCheck[];
}

/** Ready if all checks are. */
export function readinessOf(checks: readonly ReadinessCheck[]): Readiness {
  return { ready: checks.every((check) => check.ready), checks };
}
