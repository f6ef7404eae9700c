/** Users who create, change and delete VMs at random, and repeat their requests until there is a response. */
import type { ChangeKind } from "#control/vm/operation-legality.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { SeededRandom } from "#test/support/seeded-random.ts";
import type { SimulatedDaemon } from "./simulated-daemon.ts";
import type { SimulatedNode } from "./simulated-node.ts";

export interface RandomUsers {
  /** Sends one request. */
  act(serial: number): void;
  /** Requests without a response. */
  readonly waiting: number;
  readonly acknowledged: number;
  /** Names of all VMs whose creation was acknowledged, by ID. */
  readonly created: ReadonlyMap<string, string>;
  /** Names of VMs that somebody wanted to delete. */
  readonly deleted: ReadonlySet<string>;
}

const VM_NAMES = ["ada", "bob", "cyd", "dee", "eve"];
const KINDS = ["create", "create", "create", "start", "stop", "restart", "pause", "resume", "delete"] as const;

export function createRandomUsers(daemon: SimulatedDaemon, clock: Clock, random: SeededRandom): RandomUsers {
  const created = new Map<string, string>();
  const deleted = new Set<string>();
  let acknowledged = 0;
  let waiting = 0;

  /** Repeats the request with the same operation ID until there is a response. */
  async function ask(work: (admission: SimulatedNode["admission"]) => Promise<Vm>): Promise<Vm | BlixardError> {
    for (;;) {
      const { node, death } = daemon;
      const answer = node === undefined ? undefined : await Promise.race([death, attempt(() => work(node.admission))]);
      if (answer !== undefined && !(answer instanceof BlixardError && answer.fault !== "user")) return answer;
      await clock.delay(random.between(100, 1000));
    }
  }

  async function request(serial: number): Promise<void> {
    const name = random.pick(VM_NAMES);
    const operationId = `user-${serial}`;
    const force = random.chance(0.2);
    const kind = random.pick(KINDS);
    const restartPolicy = random.pick(["never", "on-failure", "always"]);
    if (kind === "delete") deleted.add(name);
    const answer = await ask((admission) =>
      kind === "create"
        ? admission.createVm({ name, operationId, spec: { image: "demo", restartPolicy, stopTimeoutMs: 5000 } })
        : admission.changeVm(kind satisfies ChangeKind, { vm: name, operationId, force }),
    );
    if (answer instanceof BlixardError) return;
    acknowledged++;
    if (kind === "create") created.set(answer.intent.id, name);
  }

  return {
    act(serial) {
      waiting++;
      void request(serial).finally(() => waiting--);
    },
    get waiting() {
      return waiting;
    },
    get acknowledged() {
      return acknowledged;
    },
    created,
    deleted,
  };
}

async function attempt(work: () => Promise<Vm>): Promise<Vm | BlixardError> {
  try {
    return await work();
  } catch (error) {
    if (error instanceof BlixardError) return error;
    throw error;
  }
}
