/**
 * Flags of every Node.js process of Blixard. `bin/blixard` has the same list.
 *
 * Without the first one, Node.js 25 and 26 compute wrong results in some long loops
 * (`findings/node-26-counter-in-closure.sh`). The second one limits the young generation of the heap, in MiB.
 */
export const NODE_FLAGS = ["--no-maglev-optimistic-peeled-loops", "--max-semi-space-size=4"] as const;
