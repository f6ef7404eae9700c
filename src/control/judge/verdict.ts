export interface Reason {
  /** A word for programs. `docs/explanation/releases.md` lists them. */
  readonly reason: string;
  readonly message: string;
}

/** Says whether a version of a group, or the settings of a single VM, work. */
export interface Verdict extends Reason {
  readonly kind: "pending" | "good" | "bad";
}
