/** Resets the connections of this node's guests and proxy whose other end has vanished. See plan-resets.ts. */
import type { Tasks } from "#base/tasks.ts";
import { knockIn } from "../host/knock.ts";
import type { NetworkTools } from "../host/network-tools.ts";
import type { NetworkView } from "../plan/network-state.ts";
import { parseConnections } from "../plan/plan-connections.ts";
import type { MemberChange } from "../plan/plan-members.ts";
import { findVanished, planResets, type Vanished } from "../plan/plan-resets.ts";
import { changeConnections } from "./move-connections.ts";

export interface ConnectionResets {
  /** It waits only until the router has taken the connections over. A failure is logged, because routes matter more. */
  follow(changes: readonly MemberChange[], isLocal: (address: string) => boolean): Promise<void>;
  /** Resolves when all resets have been sent. */
  settled(): Promise<unknown>;
}

export interface ConnectionResetsOptions {
  readonly namespace: NetworkTools;
  readonly view: () => NetworkView;
  readonly blockedNodeIds: () => ReadonlySet<string>;
  /** Returns a number between 0 (inclusive) and 1. */
  readonly random: () => number;
  readonly tasks: Tasks;
}

export function createConnectionResets(options: ConnectionResetsOptions): ConnectionResets {
  const { namespace, view, blockedNodeIds, random, tasks } = options;
  const warning = `network ${view().network.name}: could not reset the connections to a guest that is gone`;
  const task = { name: "networks", warning } as const;
  let deadNodeIds: ReadonlySet<string> = new Set();
  /** The entries of an earlier daemon may still exist, so it begins anywhere. */
  let knockCount = Math.floor(random() * 2 ** 16);
  let knocking: Promise<unknown> = Promise.resolve();

  async function reset(vanished: Vanished, isLocal: (address: string) => boolean): Promise<void> {
    const all = await namespace.run("conntrack", ["--dump", "--proto", "tcp", "--output", "save"]);
    // To parse all entries of a busy network would block the daemon.
    const lines = all.split("\n").filter((line) => line.split(/[ :]/).some((word) => vanished.has(word)));
    const { commands, knocks } = planResets(parseConnections(lines.join("\n")), vanished, { isLocal, knockCount });
    knockCount += knocks.length;
    await changeConnections(namespace, commands);
    knocking = knocking.then(() => tasks.run(task, () => knockIn(namespace, knocks)).ended);
  }

  return {
    async follow(changes, isLocal) {
      // A lost node may lack only its daemon, and a silent one may be back in a moment.
      const dead = view().lostNodeIds.intersection(blockedNodeIds());
      const vanished = findVanished(view(), changes, dead.difference(deadNodeIds));
      deadNodeIds = dead;
      if (vanished.size > 0) await tasks.run(task, () => reset(vanished, isLocal)).ended;
    },
    settled: () => knocking,
  };
}
