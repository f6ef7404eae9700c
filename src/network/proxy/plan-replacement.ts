/**
 * Decides whether the proxy may get a new process. Pure.
 *
 * A replaced process stays for as long as it has a connection. It is charged to the project whose
 * change has replaced it. A project that has used up its share loses its own connections, or waits.
 *
 * With a time limit instead, one project's new port would end the database connections of all others an hour later.
 */

export interface ReplacedProcess {
  /** Undefined: the node itself has replaced it, for example after an upgrade. */
  readonly payer: string | undefined;
  /** The time since it was replaced. */
  readonly ageMs: number;
  /** The projects that have requests or TCP connections in it. */
  readonly projects: readonly string[];
}

export interface ReplacedLimits {
  readonly perProject: number;
  readonly total: number;
}

/** Measured with HAProxy 2.6. */
const PROCESS_BYTES = { own: 4 * 2 ** 20, perBackend: 28 * 2 ** 10, perServer: 9 * 2 ** 10 };
const REPLACED_BYTES = 2 ** 30;
/** For so long, no change of another project ends a connection. */
export const PROTECTED_MS = 3_600_000;

/** In a large cluster, each process is larger, so there may be fewer. */
export function planReplacedLimits(serverCount: number, backendCount = 0): ReplacedLimits {
  const { own, perBackend, perServer } = PROCESS_BYTES;
  const fitting = REPLACED_BYTES / (own + backendCount * perBackend + serverCount * perServer);
  const perProject = Math.max(2, Math.min(Math.floor(fitting / 4), 32));
  return { perProject, total: 4 * perProject };
}

/**
 * Undefined: the change must wait.
 * @param payers those who need the new process
 * @param replaced the oldest first
 */
export function planReplacement<Process extends ReplacedProcess>(
  payers: readonly (string | undefined)[],
  replaced: readonly Process[],
  limits: ReplacedLimits,
): { readonly payer: string | undefined; readonly toEnd: Process | undefined } | undefined {
  const choices = payers.flatMap((payer): { payer: string | undefined; toEnd: Process | undefined }[] => {
    const charged = replaced.filter((process) => process.payer === payer);
    const hasShare = charged.length < limits.perProject;
    if (hasShare && replaced.length < limits.total) return [{ payer, toEnd: undefined }];
    const candidates = hasShare ? replaced : charged;
    const toEnd =
      candidates.find(({ projects }) => projects.length === 0) ??
      candidates.find(({ projects }) => projects.every((project) => project === payer)) ??
      candidates.find(({ ageMs }) => ageMs >= PROTECTED_MS);
    return toEnd === undefined ? [] : [{ payer, toEnd }];
  });
  return choices.find(({ toEnd }) => toEnd === undefined) ?? choices[0];
}

/** A new process that only saves time ends no other, and leaves half of each limit to the changes that need one. */
export const planOptionalReplacement: typeof planReplacement = (payers, replaced, { perProject, total }) => {
  const choice = planReplacement(payers, replaced, { perProject: perProject / 2, total: total / 2 });
  return choice?.toEnd === undefined ? choice : undefined;
};
