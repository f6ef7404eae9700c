/** Says what can be wrong with the drive of a copy, and for how long a guest puts up with it. Pure. */
import { BlixardError } from "#base/errors.ts";

export const driveTroubles = ["full", "failing", "slow"] as const;
export type DriveTrouble = (typeof driveTroubles)[number];

/** Each continues a sentence about the drive. */
export const DRIVE_SYMPTOMS: Readonly<Record<DriveTrouble, string>> = {
  full: "is full",
  failing: "fails with I/O errors",
  slow: "hangs or is too slow",
};

/** No drive that is well takes this long for a write, except for a moment. */
export const SLOW_WRITE_MS = 1_000;
/** The guest's writes stall for at most 5 s. The rest is for noticing this, for the store, and for the release. */
export const MAXIMUM_STALL_MS = 3_500;

/** The copy must end, and the next one should go to another node. */
export class CopyDriveError extends BlixardError {
  readonly trouble: DriveTrouble;

  constructor(trouble: DriveTrouble, message = `the drive of the copy ${DRIVE_SYMPTOMS[trouble]}`) {
    super("NODE_UNREACHABLE", message);
    this.trouble = trouble;
  }
}

/** Returns the symptom if this error, or one of its causes, blames the drive of a copy. */
export function driveSymptomOf(error: unknown): string | undefined {
  if (error instanceof CopyDriveError) return DRIVE_SYMPTOMS[error.trouble];
  return error instanceof Error ? driveSymptomOf(error.cause) : undefined;
}
