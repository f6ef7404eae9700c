/**
 * What is wrong with the drive on which a node keeps the disks of its VMs. The node finds that out itself
 * (`agent/node/drive-watch.ts`), and puts it into its registration. With any fault, it gets no new disks. Pure.
 *
 * - `failing`: the node's own probe gets an error, as on a file system that has become read-only.
 * - `hanging`: the probe gets no answer, and the drive is not just busy with other writes.
 * - `full`: the file system has no room. Guests that only overwrite their data may still run.
 * - `slow`: each probe takes seconds, although the drive completes little else.
 * - `suspect`: the probe passes, but a guest is halted by an error, or the drive has failed a short time ago.
 */
export const driveFaultKinds = ["failing", "hanging", "full", "slow", "suspect"] as const;

export interface DriveFault {
  readonly kind: (typeof driveFaultKinds)[number];
  /** This is the error of the operating system, such as "Input/output error", or says how the drive behaves. */
  readonly message: string;
}

interface NodeWithDrive {
  readonly driveFault?: DriveFault | undefined;
}

/** A probe hangs when the drive has stalled for this long. A false verdict costs boots. */
export const HANG_SECONDS = 10;
/** One queue of a drive, or its file system, can hang while other writes go on. */
const BUSY_HANG_SECONDS = 120;
/** Even a rotating drive under full load completes ten times as many. */
const BUSY_WRITES_PER_SECOND = 5;
/** A node is not trusted, and its message reaches problems and notifiers. */
export const MAXIMUM_DRIVE_MESSAGE_LENGTH = 200;

/** Describes a probe that is under way. On a busy drive, a sync can wait for a minute behind the writes of others. */
export interface ProbeWait {
  readonly seconds: number;
  /** In this many of the last seconds, the drive has completed next to nothing. */
  readonly stalledSeconds: number;
  /** The drive had completed so many writes at the end of the last second. */
  readonly writeCount: number;
}

export function beginProbeWait(writeCount: number): ProbeWait {
  return { seconds: 0, stalledSeconds: 0, writeCount };
}

export function afterOneSecond(wait: ProbeWait, writeCount: number): ProbeWait {
  const isBusy = writeCount - wait.writeCount >= BUSY_WRITES_PER_SECOND;
  return { seconds: wait.seconds + 1, stalledSeconds: isBusy ? 0 : wait.stalledSeconds + 1, writeCount };
}

export function isHanging({ seconds, stalledSeconds }: ProbeWait): boolean {
  return stalledSeconds >= HANG_SECONDS || seconds >= BUSY_HANG_SECONDS;
}

/** No guest can write there. Only the node's own probe says so, because one guest must not make the others move. */
export function isDriveDown(node: NodeWithDrive | undefined): boolean {
  return node?.driveFault?.kind === "failing" || node?.driveFault?.kind === "hanging";
}

/** A VM whose disks are there already can start from them. */
export function takesWrites(node: NodeWithDrive | undefined): boolean {
  return !isDriveDown(node) && node?.driveFault?.kind !== "full";
}

const predicates: Readonly<Record<DriveFault["kind"], string>> = {
  failing: "fails",
  hanging: "hangs",
  full: "is full",
  slow: "is too slow",
  suspect: "has had errors",
};

/** Continues a sentence that begins with "the drive". */
export function drivePredicateOf({ kind }: Pick<DriveFault, "kind">): string {
  return predicates[kind];
}

/** Returns a clause such as "fails (Input/output error)", which continues a sentence that begins with "the drive". */
export function describeDriveFault(fault: DriveFault): string {
  return `${drivePredicateOf(fault)} (${fault.message.slice(0, MAXIMUM_DRIVE_MESSAGE_LENGTH)})`;
}
