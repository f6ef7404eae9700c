import type { Clock } from "#base/clock.ts";
import { createLife, type Life } from "./life.ts";
import type { SimulatedNode } from "./simulated-node.ts";

/** The daemon of a simulated node. It can be killed at any moment. */
export interface SimulatedDaemon {
  /** Undefined while it does not run. */
  readonly node: SimulatedNode | undefined;
  readonly isAlive: boolean;
  /** Resolves when the current daemon is killed. */
  readonly death: Promise<void>;
  /** Has no effect while it is alive. */
  start(): void;
  kill(): void;
}

const RESTART_MS = 1000;

/** @param create the parts of one daemon. `starts`: how many there were before */
export function createSimulatedDaemon(
  clock: Pick<Clock, "delay">,
  create: (life: Life, starts: number) => SimulatedNode,
): SimulatedDaemon {
  let life: Life | undefined;
  let death = Promise.withResolvers<void>();
  let node: SimulatedNode | undefined;
  let starts = 0;

  function start(): void {
    if (life?.alive === true) return;
    const current = createLife();
    life = current;
    death = Promise.withResolvers();
    const born = create(current, starts++);
    current
      .settle(born.start())
      .then(() => (node = born))
      // A node that cannot start exits; its service manager starts it again.
      .catch(() => {
        kill();
        void clock.delay(RESTART_MS).then(start);
      });
  }

  function kill(): void {
    life?.end();
    node = undefined;
    death.resolve();
  }

  return {
    get node() {
      return node;
    },
    get isAlive() {
      return life?.alive === true;
    },
    get death() {
      return death.promise;
    },
    start,
    kill,
  };
}
