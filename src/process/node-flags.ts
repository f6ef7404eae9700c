/** Without it, Node.js 25 and 26 compute wrong results in some long loops (`scripts/check-node-optimizer.sh`). */
export const COMPILER_GUARD = "--no-maglev-optimistic-peeled-loops";

/** Flags of every Node.js process of Blixard. `bin/blixard` has the same list. The young generation grows up to this many MiB. */
export const NODE_FLAGS = [COMPILER_GUARD, "--max-semi-space-size=32"] as const;
