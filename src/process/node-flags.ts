/**
 * Without it, Node.js 25 and 26, up to 26.15.1, compute wrong results in some long loops, without an error. Node.js 24
 * is right, but lacks parts of the language that the code uses, and its support ends a year earlier.
 *
 * The flag costs each command about a tenth of its time, because Node.js then compiles its own modules again. Remove it
 * here and in `bin/blixard` when `scripts/check-node-optimizer.sh` shows that a newer release is right.
 */
export const COMPILER_GUARD = "--no-maglev-optimistic-peeled-loops";

/** The young generation of the heap takes up to twice this size, and V8 seldom shrinks it. A larger one saves CPU time. */
const withSemiSpace = (sizeMib: number): readonly string[] => [COMPILER_GUARD, `--max-semi-space-size=${sizeMib}`];

/** The flags of Blixard's Node.js processes. */
export const NODE_FLAGS = {
  /** Commands and the daemon. `bin/blixard` has the same list. */
  command: withSemiSpace(4),
  /** Programs that run as long as the node, and keep few objects. */
  resident: withSemiSpace(1),
  /** Programs that end with their job. */
  worker: withSemiSpace(32),
};
