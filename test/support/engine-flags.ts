/** Tests and simulations run with these settings of V8, which trade memory for less collection of garbage. */

/** A simulation allocates much that it needs only for a moment. */
export const SEMI_SPACE_MIB = 64;

export const ENGINE_FLAGS: readonly string[] = [
  `--min-semi-space-size=${SEMI_SPACE_MIB}`,
  `--max-semi-space-size=${SEMI_SPACE_MIB}`,
  "--no-parallel-scavenge",
  // A full collection visits all the loaded code. Without these, each 64 MiB of buffers would cause one.
  "--initial-old-space-size=700",
  "--external-memory-accounted-in-global-limit",
  // It also discards optimized code that refers to objects of earlier runs, so it should keep much.
  "--retain-maps-for-n-gc=50",
  "--no-flush-bytecode",
];
