/** Without it, Node.js 25 and 26 compute wrong results in some long loops (`scripts/check-node-optimizer.sh`). */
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
