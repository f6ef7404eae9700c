/**
 * A scenario tells one story in the simulator's world. Its users call the public API, its guests write all the time,
 * and the simulator's checkers watch. So every scenario also fails if a VM runs twice or a confirmed write is lost.
 */
import assert from "node:assert/strict";
import { createHook } from "node:async_hooks";
import { test } from "node:test";
import { type Client, createClient, type Transport } from "@connectrpc/connect";
import type { DescService } from "@bufbuild/protobuf";
import { BlixardError } from "#base/errors.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { RestartPolicy, VmService, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import type { VmExitCause } from "#model/vm/vm-exit.ts";
import type { Runtime } from "#runtime/runtime.ts";
import type { HostEvent, SimulatedWork } from "#runtime/simulated/simulated-host.ts";
import { STORE_PREFIX } from "#store/kv/keys.ts";
import { createTrace } from "#test/support/agent-fixtures.ts";
import { createMemoryTelemetry, type MemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { formatTraceparent } from "#trace/w3c-trace-context.ts";
import { translateRpcErrors } from "#wire/rpc-error.ts";
import { checkData, type DataChecker } from "../checker/data-checker.ts";
import { checkDowntime } from "../checker/downtime-checker.ts";
import { checkJobs } from "../checker/job-checker.ts";
import { checkLeases } from "../checker/lease-checker.ts";
import { createLedger } from "../checker/ledger.ts";
import { checkMoments } from "../checker/moment-checker.ts";
import { checkReleases } from "../checker/release-checker.ts";
import { checkCopiedSnapshots } from "../checker/snapshot-checker.ts";
import { checkStore } from "../checker/store-checker.ts";
import { checkVerdicts } from "../checker/verdict-checker.ts";
import { importRequests } from "../workload/object-operations.ts";
import { MEBIBYTE } from "../workload/operation.ts";
import { giveUp } from "../workload/permits.ts";
import type { Spec } from "../workload/vm-operations.ts";
import type { Credentials } from "../world/api-listener.ts";
import { ADMIN, type ClusterOptions, createSimulatedCluster, type SimulatedCluster } from "../world/cluster.ts";
import type { SimulatedMachine } from "../world/machine.ts";
import { STORE } from "../world/remote-store.ts";
import { type Hypervisor, withHardware } from "./hardware.ts";
import type { ProgramRequest } from "#runtime/machine-programs.ts";

interface SceneOptions extends Pick<ClusterOptions, "servers" | "scheduler" | "store" | "reportsBrokenWatches"> {
  /** Default: 3. */
  readonly nodes?: number;
  /** Only so many machines have started. A story lets the others join. Default: all. */
  readonly started?: number;
  /** Each node records into its own history, and not into `scene.telemetry`. */
  readonly hasOwnTelemetry?: boolean;
  /** Each node gets one of these. */
  readonly hypervisors?: readonly Hypervisor[];
}

/** A scenario can give these to all hosts at any time. */
interface Quirks {
  /** New guests never become ready, and are not killed for that. */
  silentGuests?: boolean;
  /** Guests write nothing. */
  idleGuests?: boolean;
  /** Suspended guests cannot continue. */
  unusableMemory?: boolean;
  /** New guests take no new plan, as those of 0.2.0. */
  olderGuests?: boolean;
  /** Guests cannot make the roots of such a plan. */
  refusesPlan?: (request: ProgramRequest) => boolean;
  /** Hosts cannot make the files of a copy, so no guest can move. */
  refusedCopies?: boolean;
  /** This node never finishes the files of a copy. */
  slowCopiesOn?: string;
  /** Gets the bytes that senders pass to the hosts of their copies. */
  onCopyRequest?: (bytes: Buffer) => void;
  /** Programs in guests use their volumes, so these cannot be unmounted. */
  busyVolumes?: boolean;
  /** Running guests cannot get another disk. */
  refusedPlugs?: boolean;
  /** Hosts wait for this before they start a hypervisor. */
  beforeLaunch?: Promise<void>;
  /** Backups wait for this before they hold the disks. */
  beforeBackup?: Promise<void>;
  /** Changes of snapshots wait for this after their node has accepted them. */
  beforeSnapshot?: Promise<void>;
  /** Hosts wait for this before they save the memory of a guest. */
  beforeSuspension?: Promise<void>;
  /** Hypervisors wait for this before they end on request. */
  beforeShutdown?: Promise<void>;
  /** Hosts wait for this before they bring idle disks back into their VM's directory. */
  beforeActivation?: Promise<void>;
  /** Hosts wait for this before they turn a VM's disk into the file of a detached volume. */
  beforeRelease?: Promise<void>;
}

type Story = (scene: Scene) => Promise<void>;

export const WITH_DISK: Spec = {
  disks: [{ name: "own", sizeBytes: MEBIBYTE, kind: { case: "persistent", value: {} } }],
};
export const WITH_COPY: Spec = { ...WITH_DISK, diskCopies: 2 };
/** A call with these options continues the trace `createTrace`. */
export const TRACED = { headers: { traceparent: formatTraceparent(createTrace) } };
/** In this time, a cluster without faults does everything that follows from a request. */
const SETTLING_MS = 20_000;
const WRITE_INTERVAL_MS = 500;
/** They are fixed, so that a story does not depend on luck. */
const DURATIONS_MS: Readonly<Record<SimulatedWork, number>> = {
  call: 2,
  file: 3,
  launch: 30,
  boot: 500,
  shutdown: 500,
  transfer: 2000,
};

/** With `BLIXARD_TEST_HISTORY=1`, it prints everything that happens. */
export function scenario(name: string, ...rest: [Story] | [SceneOptions, Story]): void {
  const options = rest.length === 2 ? rest[0] : {};
  const story = rest.length === 2 ? rest[1] : rest[0];
  test(name, () =>
    play(options, async (scene) => {
      using realWork = watchRealWork();
      await Promise.race([story(scene), realWork.begun]);
    }),
  );
}

export async function play(options: SceneOptions, story: Story): Promise<void> {
  const scene = await createScene(options);
  const { scheduler, history } = scene.cluster;
  await scheduler.run(Promise.race([setUp(scene, options.started).then(() => story(scene)), history.violated]));
  if (history.violations.length > 0) assert.fail(history.explain().join("\n"));
}

/** Simulated time goes on while a node waits for the real machine, so the result would depend on that machine's load. */
function watchRealWork(): Disposable & { readonly begun: Promise<never> } {
  const types = new Set(["FSREQPROMISE", "FSREQCALLBACK", "GETADDRINFOREQWRAP", "PROCESSWRAP", "TCPCONNECTWRAP"]);
  const { promise, reject } = Promise.withResolvers<never>();
  const hook = createHook({
    trackPromises: false,
    init(_id, type) {
      if (!types.has(type)) return;
      const error = new Error("a simulated node uses the real machine");
      // The runner of the tests writes its report in the same process.
      if (error.stack?.includes(new URL("../../../src/", import.meta.url).href) === true) reject(error);
    },
  }).enable();
  return { begun: promise, [Symbol.dispose]: () => void hook.disable() };
}

export class Scene {
  readonly cluster: SimulatedCluster;
  readonly machines: readonly SimulatedMachine[];
  /** It has the signals of all daemons. */
  readonly telemetry: MemoryTelemetry;
  readonly quirks: Quirks;
  readonly ledger = createLedger();
  readonly data: DataChecker;
  readonly vms = this.client(VmService);
  readonly nodes = this.client(NodeService);
  readonly volumes = this.client(VolumeService);
  readonly #openings: Extract<HostEvent, { kind: "disks_opened" }>[] = [];

  constructor(cluster: SimulatedCluster, telemetry: MemoryTelemetry, quirks: Quirks) {
    this.cluster = cluster;
    this.machines = cluster.machines;
    this.telemetry = telemetry;
    this.quirks = quirks;
    this.data = checkData(cluster, this.ledger);
    checkMoments(cluster, this.ledger);
    checkStore(cluster);
    checkDowntime(cluster);
    checkJobs(cluster);
    checkLeases(cluster);
    checkVerdicts(cluster);
    checkReleases(cluster);
    cluster.observers.add({
      onHostEvent: (_machine, event) => void (event.kind === "disks_opened" && this.#openings.push(event)),
    });
  }

  /** Each call goes to the first node that works. */
  client<S extends DescService>(service: S, credentials: Credentials = ADMIN): Client<S> {
    const send = async <T>(call: (transport: Transport) => Promise<T>): Promise<T> => {
      const works = ({ id, daemon }: SimulatedMachine) => daemon && this.cluster.network.isLinked(id, STORE);
      const { id } = await this.until("a node that works", () => this.machines.find(works));
      return translateRpcErrors(() => call(this.cluster.transportTo(id, credentials)));
    };
    return createClient(service, {
      unary: (...call) => send((transport) => transport.unary(...call)),
      stream: (...call) => send((transport) => transport.stream(...call)),
    });
  }

  pass(durationMs = SETTLING_MS): Promise<void> {
    return this.cluster.clock.delay(durationMs);
  }

  /** Resolves with the first result that is truthy. */
  async until<T>(what: string, look: () => T, { stepMs = 200, limitMs = 300_000 } = {}) {
    for (let passedMs = 0; passedMs < limitMs; passedMs += stepMs) {
      const found = await look();
      if (found) return found;
      await this.pass(stepMs);
    }
    return assert.fail(`waited in vain for ${what}`);
  }

  /** Lets the cluster act on a request. */
  async settle<T>(request: Promise<T>): Promise<T> {
    const answer = await request;
    await this.pass();
    return answer;
  }

  /** The fields of its status are beside its own, and its state is a word. */
  async vm(name: string) {
    const { vm } = await this.vms.getVm({ vm: name });
    assert.ok(vm?.status !== undefined && vm.spec !== undefined);
    const [state] = Object.entries(VmState).find(([, value]) => value === vm.status?.state) ?? [];
    return { ...vm, ...vm.status, spec: vm.spec, state: state?.toLowerCase() };
  }

  async expectVm(name: string, expected: object): Promise<void> {
    const vm = await this.vm(name);
    const shown = Object.entries(vm).filter(([field]) => field in expected || field === "message");
    assert.partialDeepStrictEqual(Object.fromEntries(shown), expected);
  }

  async vmNames(): Promise<readonly string[]> {
    return (await this.vms.listVms({})).vms.map(({ name }) => name);
  }

  /** Every scene begins with the image `small`, which has no disk. */
  async importImage(name = "small"): Promise<void> {
    await this.client(ImageService).importImage(ReadableStream.from(importRequests(name, "default")));
  }

  async createVm(name: string, settings: Spec = {}) {
    const spec = { image: "small", restartPolicy: RestartPolicy.ALWAYS, ...settings };
    await this.settle(this.vms.createVm({ name, spec }));
    return this.vm(name);
  }

  /** Creates the VM `db`. It runs on `first`, and `second` has a complete copy of its disk. */
  async createCopiedVm(settings: Spec = {}) {
    const { nodeId, diskCopy } = await this.createVm("db", { ...WITH_COPY, ...settings });
    assert.equal(diskCopy?.state, "complete");
    return { first: this.machine(nodeId), second: this.machine(diskCopy.nodeId) };
  }

  async change(verb: "start" | "stop" | "restart" | "pause" | "suspend" | "resume" | "delete", vm: string) {
    await this.settle<unknown>(this.vms[`${verb}Vm`]({ vm }));
  }

  /** Deletes a VM for good. */
  async purge(vm: string): Promise<void> {
    giveUp(this.ledger.ownDisksOf((await this.vm(vm)).id));
    await this.settle(this.vms.deleteVm({ vm, purge: true }));
  }

  machine(nodeId: string | undefined): SimulatedMachine {
    return this.machines.find(({ id }) => id === nodeId) ?? assert.fail(`there is no node ${nodeId}`);
  }

  async machineOf(vm: string): Promise<SimulatedMachine> {
    return this.machine((await this.vm(vm)).nodeId);
  }

  otherThan(...machines: readonly SimulatedMachine[]): SimulatedMachine {
    return this.machines.find((machine) => !machines.includes(machine)) ?? assert.fail("there is no other node");
  }

  async endGuest(vm: string, cause: VmExitCause): Promise<void> {
    const { id, nodeId } = await this.vm(vm);
    (this.machine(nodeId).host.guests.get(id) ?? assert.fail(`VM ${vm} has no guest`)).end(cause);
  }

  /** Damages the newest disk of a machine. `StoredDisk` describes the ways. */
  damage(machine: SimulatedMachine, how: "destroy" | "corrupt" | "rot" | "loseSector"): void {
    const newest = contentsOn(machine).at(-1);
    for (const disk of machine.host.storedDisks()) if (disk.content === newest) disk[how]();
    this.data.acceptDamage();
  }

  /** So many guests have booted. One that arrives or continues does not boot. */
  get boots(): number {
    return this.#openings.filter(({ how }) => how === "boot").length;
  }

  /** Returns the write that a guest found when it last opened a disk with this name. */
  foundOn(disk: string): number | undefined {
    return this.#openings.flatMap(({ disks }) => disks).findLast(({ name }) => name === disk)?.content;
  }

  /** These nodes have anything of a VM or a volume. */
  holders(): readonly string[] {
    const holds = ({ host }: SimulatedMachine): boolean => host.keptVmIds().length + host.storedDisks().length > 0;
    return this.machines.filter(holds).map(({ id }) => id);
  }

  async storeKeysWith(text: string): Promise<readonly string[]> {
    const { entries } = await this.cluster.store.range(STORE_PREFIX);
    return entries.map(({ key }) => key).filter((key) => key.includes(text));
  }
}

/** Returns the last write on each disk of a machine, the oldest first. */
export function contentsOn({ host }: SimulatedMachine): readonly number[] {
  const files = new Map(host.storedDisks().map(({ fileId, content }) => [fileId, content]));
  return [...files.values()].toSorted((left, right) => left - right);
}

async function createScene({
  hypervisors,
  nodes = hypervisors?.length ?? 3,
  ...options
}: SceneOptions): Promise<Scene> {
  const quirks: Quirks = {};
  const telemetry = createMemoryTelemetry({ now: () => cluster.clock.now() });
  const cluster: SimulatedCluster = await createSimulatedCluster({
    ...options,
    seed: 1,
    nodes,
    ...(options.hasOwnTelemetry !== true && { telemetry }),
    onLine: process.env["BLIXARD_TEST_HISTORY"] === undefined ? undefined : console.log,
    hosts: {
      durationOf: (work) => DURATIONS_MS[work],
      isSilent: () => quirks.silentGuests === true,
      refusesPlan: (request) => quirks.refusesPlan?.(request) === true,
      refusesMemory: () => quirks.unusableMemory === true,
    },
    wrapRuntime(runtime, nodeId) {
      const hypervisor = hypervisors?.[cluster.machines.findIndex(({ id }) => id === nodeId)];
      return withQuirks(hypervisor === undefined ? runtime : withHardware(runtime, hypervisor), quirks, nodeId);
    },
  });
  return new Scene(cluster, telemetry, quirks);
}

function withQuirks(runtime: Runtime, quirks: Quirks, nodeId: string): Runtime {
  const refuse = () => Promise.reject(new BlixardError("DISK_FULL", "its disk is full"));
  return {
    ...runtime,
    keepCopy(...request) {
      if (quirks.slowCopiesOn === nodeId) return new Promise(() => {});
      return quirks.refusedCopies === true ? refuse() : runtime.keepCopy(...request);
    },
    async openCopy(...request) {
      const stream = await runtime.openCopy(...request);
      const write = stream.write.bind(stream);
      return Object.assign(stream, { write: (bytes: Buffer) => (quirks.onCopyRequest?.(bytes), write(bytes)) });
    },
    async changeSnapshots(...request) {
      await quirks.beforeSnapshot;
      return runtime.changeSnapshots(...request);
    },
    async suspend(vmId) {
      await quirks.beforeSuspension;
      return runtime.suspend(vmId);
    },
    async launch(...request) {
      if (quirks.beforeLaunch !== undefined) await quirks.beforeLaunch;
      const machine = await runtime.launch(...request);
      return {
        ...machine,
        ...(quirks.olderGuests === true && { programs: undefined }),
        get freeze() {
          return machine.freeze;
        },
        async shutdown(options) {
          await quirks.beforeShutdown;
          return machine.shutdown(options);
        },
      };
    },
    diskSets: {
      ...runtime.diskSets,
      async activate(...request) {
        await quirks.beforeActivation;
        return runtime.diskSets.activate(...request);
      },
    },
    volumes: {
      ...runtime.volumes,
      plug: (...request) => (quirks.refusedPlugs === true ? refuse() : runtime.volumes.plug(...request)),
      async release(...request) {
        await quirks.beforeRelease;
        return runtime.volumes.release(...request);
      },
      async unmount(...request) {
        if (quirks.busyVolumes === true) throw new BlixardError("GUEST_REQUEST_FAILED", "the volume is busy");
        return runtime.volumes.unmount(...request);
      },
    },
    backups: {
      ...runtime.backups,
      async read(...request) {
        await quirks.beforeBackup;
        return runtime.backups.read(...request);
      },
    },
  };
}

async function setUp(scene: Scene, started = scene.machines.length): Promise<void> {
  const { cluster, machines, ledger } = scene;
  const first = machines.slice(0, started);
  for (const machine of first) machine.start();
  await scene.until("all daemons", () => first.every(({ daemon }) => daemon !== undefined));
  await scene.pass(5000);
  await scene.importImage();
  cluster.scheduler.after(0, function write(): void {
    checkCopiedSnapshots(cluster);
    const writers = scene.quirks.idleGuests === true ? [] : machines;
    for (const guest of writers.flatMap(({ host }) => [...host.guests.values()]))
      guest.write(() => ledger.nextWrite(), { sync: true });
    cluster.scheduler.after(WRITE_INTERVAL_MS, write);
  });
}
