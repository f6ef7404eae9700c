/** Users who create, stop, start, restart and delete VMs on any node. Checks that acknowledged changes exist. */
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { RootDisk, type Vm, VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import type { ClusterMachine, TestCluster } from "#test/cluster/support/test-cluster.ts";
import type { SeededRandom } from "#test/support/seeded-random.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { USERS_PREFIX } from "./ended-guests.ts";

type Verb = "create" | "stop" | "start" | "restart" | "delete";
type Promised = "running" | "stopped" | "gone";

const promises: Readonly<Record<Verb, Promised>> = {
  create: "running",
  stop: "stopped",
  start: "running",
  restart: "running",
  delete: "gone",
};
const states: Readonly<Record<Exclude<Promised, "gone">, VmState>> = {
  running: VmState.RUNNING,
  stopped: VmState.STOPPED,
};
const MEBIBYTE = 1024n ** 2n;
const PAUSE_MS = 300;
/** Then users try another machine. */
const PATIENCE_MS = 5_000;
/** Several real guests boot at once, on a machine that may have other work. */
const BOOT_TIMEOUT = { seconds: 600n };
/** A guest that still boots does not hear the request to stop. */
const STOP_TIMEOUT = { seconds: 2n };
const USERS = 2;
/** Without KVM, each boot takes processor time from the nodes. So users have few VMs, and do not work all the time. */
const MAXIMUM_VMS = 3;

export interface Workload {
  /** Resolves with the name of the new VM. */
  create(): Promise<string>;
  delete(name: string): Promise<void>;
  /** All users work at the same time, until each has this many operations acknowledged. */
  operate(count: number): Promise<void>;
  /** Waits until every node reports the acknowledged state of every VM. */
  settle(): Promise<void>;
}

export function createWorkload(cluster: TestCluster, random: SeededRandom): Workload {
  /** Last acknowledged state, by the VM's name. */
  const promised = new Map<string, Promised>();
  /** VMs that a user is changing. */
  const busy = new Set<string>();
  let created = 0;
  const newName = (): string => `${USERS_PREFIX}${++created}`;

  /** Repeats the request until a node acknowledges it. @throws BlixardError for user errors */
  async function send(userRequest: UserRequest): Promise<void> {
    await waitFor(`a node to acknowledge ${userRequest.verb} ${userRequest.name}`, () =>
      request(random.pick(cluster.machines), userRequest).then(
        () => true,
        async (error: unknown) => {
          const failure = fromRpcError(error);
          if (failure.fault === "user") throw failure;
          await delay(PAUSE_MS);
          return false;
        },
      ),
    );
  }

  async function perform(verb: Verb, name: string): Promise<void> {
    const userRequest = { verb, name, operationId: randomUUID() };
    busy.add(name);
    await send(userRequest);
    // A user who has missed the answer does this. A creation or a deletion that took effect again would be refused.
    await send(userRequest);
    promised.set(name, promises[verb]);
    busy.delete(name);
  }

  function choose(): readonly [verb: Verb, name: string] {
    const free = [...promised].filter(([name, state]) => state !== "gone" && !busy.has(name));
    if (free.length === 0 || (free.length + busy.size < MAXIMUM_VMS && random.chance(0.4)))
      return ["create", newName()];
    const [name, state] = random.pick(free);
    return [random.pick<Verb>(state === "running" ? ["stop", "restart", "delete"] : ["start", "delete"]), name];
  }

  return {
    async create() {
      const name = newName();
      await perform("create", name);
      return name;
    },
    delete: (name) => perform("delete", name),
    async operate(count) {
      const work = async (): Promise<void> => {
        for (let done = 0; done < count; done++) await perform(...choose());
      };
      await Promise.all(Array.from({ length: USERS }, work));
    },
    async settle() {
      let news = "";
      for (const machine of cluster.machines) {
        const isSettled = async (): Promise<boolean> => {
          const vms = await machine.vms().catch(() => undefined);
          news = vms === undefined ? `${machine.id} does not answer` : explain(vms, promised).join("; ");
          return news === "";
        };
        await waitFor(`${machine.id} to see all as promised`, isSettled).catch((error: unknown) => {
          throw new Error(news, { cause: error });
        });
      }
    },
  };
}

interface UserRequest {
  readonly verb: Verb;
  readonly name: string;
  readonly operationId: string;
}

async function request(machine: ClusterMachine, { verb, name, operationId }: UserRequest): Promise<void> {
  const vms = machine.client(VmService, PATIENCE_MS);
  const what = { vm: name, operationId };
  if (verb === "stop") await vms.stopVm(what);
  else if (verb === "start") await vms.startVm(what);
  else if (verb === "restart") await vms.restartVm(what);
  else if (verb === "delete") await vms.deleteVm(what);
  else {
    const rootDisk = RootDisk.EPHEMERAL;
    const spec = {
      image: "demo",
      memoryBytes: 96n * MEBIBYTE,
      rootDisk,
      bootTimeout: BOOT_TIMEOUT,
      stopTimeout: STOP_TIMEOUT,
    };
    await vms.createVm({ name, operationId, spec });
  }
}

/** Differences from the acknowledged state. */
function explain(vms: readonly Vm[], promised: ReadonlyMap<string, Promised>): readonly string[] {
  const byName = new Map(vms.map((vm) => [vm.name, vm]));
  const strangers = vms
    .filter(({ name }) => name.startsWith(USERS_PREFIX) && !promised.has(name))
    .map(({ name }) => `${name} was never promised`);
  const broken = [...promised].flatMap(([name, state]) => {
    const status = byName.get(name)?.status;
    const isKept = state === "gone" ? !byName.has(name) : status?.state === states[state];
    if (isKept) return [];
    const found = status === undefined ? "gone" : `on ${status.nodeId}: ${status.message}`;
    return [`${name} was to be ${state} but is ${found}`];
  });
  return [...strangers, ...broken];
}
