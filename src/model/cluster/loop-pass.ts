/** Result of a control loop's last pass, for `blixard cluster status`. */
export interface LoopPass {
  /** Name of the loop. */
  readonly name: string;
  readonly startTimeMs: number;
  readonly durationMs: number;
  readonly changes: LoopChanges;
  /** The last failed pass in this leader's term. */
  readonly lastError: LoopError | undefined;
}

/** Number of changes by kind, such as `{ placed: 2, pending: 1 }`. Kinds without changes are omitted. */
export type LoopChanges = Readonly<Record<string, number>>;

export interface LoopError {
  readonly timeMs: number;
  readonly code: string;
  readonly message: string;
}
