/** V8 runs simulations about a tenth faster with these settings. */

/** A run allocates much that it needs only for a moment. With more room for that, it collects less garbage. */
export const SEMI_SPACE_MIB = 64;

/** A full collection discards optimized code that refers to objects of earlier runs, so it should be rare and keep much. */
export const ENGINE_FLAGS: readonly string[] = [
  `--min-semi-space-size=${SEMI_SPACE_MIB}`,
  `--max-semi-space-size=${SEMI_SPACE_MIB}`,
  "--initial-old-space-size=1000",
  "--retain-maps-for-n-gc=50",
  "--no-flush-bytecode",
  "--no-parallel-scavenge",
];
