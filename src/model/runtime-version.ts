/** Names and compares the kernels and the runtimes that nodes supply. `image/guest-runtime.ts` has the other rules. Pure. */

export interface GuestRuntime {
  /** For example "6.1.0-41-cloud-amd64 (Debian 6.1.158-1)". */
  readonly kernel: string;
  /** The version of Blixard that has built the runtime. */
  readonly release: string;
  /** The beginning of the runtime's checksum. */
  readonly build: string;
}

/** A boot would give the guest something newer. `OlderKernel` in the API describes the fields. */
export interface OlderKernel {
  readonly part: "kernel" | "runtime";
  readonly offered: GuestRuntime;
  readonly obstacle: string;
}

/** The numbers in them count as numbers, so 6.1.0-9 is older than 6.1.0-41, and that is older than 6.12.48. */
export function compareVersions(left: string, right: string): number {
  return left === right ? 0 : left.localeCompare(right, "en", { numeric: true });
}

/**
 * Returns what a boot on this node would make newer. Undefined: nothing, or it would make something older, as for a guest
 * that has come from a newer node.
 * @param booted undefined if the guest has booted the kernel that an earlier release put into its image
 */
export function findOlderPart(
  booted: GuestRuntime | undefined,
  offered: GuestRuntime,
): "kernel" | "runtime" | undefined {
  if (booted === undefined) return "runtime";
  const order = compareVersions(booted.kernel, offered.kernel);
  if (order > 0 || compareVersions(booted.release, offered.release) > 0) return undefined;
  if (order < 0) return "kernel";
  return booted.build === offered.build ? undefined : "runtime";
}
