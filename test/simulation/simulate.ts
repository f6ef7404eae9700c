/**
 * One run of the simulator. Users call the whole API at random while faults happen, guests write, and the checkers watch.
 * Then the faults end, and the cluster is audited.
 *
 * Each seed also chooses the size of the cluster, and leaves out some operations and faults while it favours others. A
 * run with all of them would rarely get far with any ("Swarm Testing", Groce et al., 2012).
 */
import { crc32 } from "node:zlib";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { RestartPolicy, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { createSeededRandom, type SeededRandom } from "#test/support/seeded-random.ts";
import { auditCluster } from "./audit/audit.ts";
import { checkApplies } from "./checker/apply-checker.ts";
import { checkData } from "./checker/data-checker.ts";
import { checkDowntime } from "./checker/downtime-checker.ts";
import { checkJobs } from "./checker/job-checker.ts";
import { checkLeases } from "./checker/lease-checker.ts";
import { createLedger } from "./checker/ledger.ts";
import { checkMoments } from "./checker/moment-checker.ts";
import { checkRecords } from "./checker/record-checker.ts";
import { checkReleases } from "./checker/release-checker.ts";
import { checkCopiedSnapshots } from "./checker/snapshot-checker.ts";
import { checkStore } from "./checker/store-checker.ts";
import { checkVerdicts } from "./checker/verdict-checker.ts";
import { type Fault, faults } from "./faults.ts";
import { type Mix, mixes, type MixName, type RunName } from "./mixes.ts";
import { operationGroups } from "./workload/all-operations.ts";
import { createCaller } from "./workload/calls.ts";
import { planStoreSnapshot } from "./workload/cluster-operations.ts";
import { importRequests, targetSpecOf } from "./workload/object-operations.ts";
import { carryOut, IMAGES, MEBIBYTE, type Operation, PROJECTS, type Scene } from "./workload/operation.ts";
import { createShop, releaseOperation } from "./workload/release-operations.ts";
import { SHORT_TIMEOUTS } from "./workload/vm-operations.ts";
import { createSimulatedCluster } from "./world/cluster.ts";
import { runPrograms } from "./world/run-programs.ts";
import { createStack, stackOperations } from "./workload/stack-operations.ts";
import { endApplies } from "./audit/end-applies.ts";

export interface RunResult {
  readonly seed: number;
  readonly mix: RunName;
  readonly digest: string;
  /** The first broken promise, with the events that led to it. Undefined: the run has passed. */
  readonly failure: { readonly message: string; readonly history: readonly string[] } | undefined;
  readonly simulatedMs: number;
  /** The names of the methods of which a call has succeeded. */
  readonly succeeded: readonly string[];
}

/** The audit starts a VM with a copy for each detached volume. They must all fit, even if only two nodes are left. */
const CAPACITY = { vcpus: 64, memoryBytes: 2 ** 35, diskBytes: 2 ** 38 };

/**
 * Each part of a run's story has its own random numbers. The world draws some for every message, so with shared ones,
 * any change of the product would give a seed other requests and faults.
 */
function randomFor(seed: number, part: string): SeededRandom {
  return createSeededRandom(crc32(`${seed} ${part}`));
}

/** Only one run can be in progress in a process. @param onLine gets the whole history */
export async function simulate(seed: number, mixName: MixName, onLine?: (line: string) => void): Promise<RunResult> {
  const mix: Mix = mixes[mixName];
  const shape = randomFor(seed, "cluster");
  const cluster = await createSimulatedCluster({
    seed,
    nodes: shape.pick(mix.nodes),
    servers: shape.pick(mix.servers),
    capacity: CAPACITY,
    onLine,
  });
  const { history, scheduler } = cluster;
  const ledger = createLedger();
  const scene: Scene = {
    cluster,
    random: randomFor(seed, "beginning"),
    ledger,
    caller: createCaller(cluster),
    data: checkData(cluster, ledger),
    moments: checkMoments(cluster, ledger),
    records: checkRecords(cluster),
    storeSnapshot: undefined,
  };
  checkStore(cluster);
  checkDowntime(cluster);
  checkJobs(cluster);
  checkLeases(cluster);
  checkVerdicts(cluster);
  checkReleases(cluster, { areGuestsSpared: mix.hasReleases === true });
  if (mix.hasStack === true) checkApplies(cluster);
  const crash = (error: unknown): void =>
    history.violate(`nothing has handled this error: ${error instanceof Error ? error.stack : String(error)}`);
  process.on("unhandledRejection", crash).on("uncaughtException", crash);
  try {
    await scheduler.run(Promise.race([live(scene, mix, seed).catch(crash), history.violated]));
  } finally {
    process.off("unhandledRejection", crash).off("uncaughtException", crash);
  }
  const [violation] = history.violations;
  return {
    seed,
    mix: mixName,
    digest: history.digest(),
    failure: violation && { message: violation.message, history: history.explain() },
    simulatedMs: scheduler.nowMs,
    succeeded: [...scene.caller.successes],
  };
}

async function live(scene: Scene, mix: Mix, seed: number): Promise<void> {
  const { cluster } = scene;
  await setUp(scene);
  letGuestsWrite(scene, randomFor(seed, "writes"));
  if (mix.hasFewVms) await createFirstVm(scene);
  const operations = Object.entries(operationGroups).flatMap(([name, group]) => {
    const random = randomFor(seed, `operations ${name}`);
    const factor = name === "vms" || mix.hasReleases === true ? 1 : random.pick([0, 1, 1, 3]);
    const mixed = group.map((each) => ({ ...each, weight: each.weight * mix.factorOf(each.method.name) }));
    return favour(random, mixed, factor);
  });
  const calmPrograms = mix.hasReleases === true || mix.hasStack === true ? runPrograms(cluster) : undefined;
  if (mix.hasReleases === true) {
    await createShop(scene);
    operations.push(releaseOperation);
  }
  if (mix.hasStack === true) {
    await createStack(scene);
    operations.push(...stackOperations);
  }
  const chosenFaults = Object.entries(faults).flatMap(([name, fault]) => {
    const random = randomFor(seed, `fault ${name}`);
    const factor = mix.faultFactors?.[name] ?? 1;
    return factor > 0 && random.chance(0.7) ? favour(random, [fault], factor) : [];
  });
  const pace = randomFor(seed, "pace");
  const faultChance = pace.pick(mix.faultChances);
  const locks = new Set<string>();
  const calls: Promise<void>[] = [];
  const ends = new Set<() => void>();
  for (let step = 0; step < mix.steps; step++) {
    scene.random = randomFor(seed, `request ${step}`);
    calls.push(sendRequest(scene, operations, locks));
    scene.random = randomFor(seed, `fault ${step}`);
    if (chosenFaults.length > 0 && pace.chance(faultChance))
      beginFault(scene, mix, pickWeighted(scene.random, chosenFaults), ends);
    await cluster.clock.delay(mix.pauseMs(pace));
  }
  for (const end of ends) end();
  cluster.history.record("fault", "all faults have ended");
  await Promise.all(calls);
  await endApplies(scene, mix.hasStack === true);
  calmPrograms?.();
  await auditCluster(scene);
}

async function setUp(scene: Scene): Promise<void> {
  const { cluster, caller } = scene;
  for (const machine of cluster.machines) machine.start();
  while (cluster.machines.some(({ daemon }) => daemon === undefined)) await cluster.clock.delay(500);
  await caller.call(projectKind.methods.create, { name: "team", spec: { maxVms: 2 } });
  const calls = PROJECTS.flatMap((project) => [
    ...IMAGES.map((name) => caller.call(ImageService.method.importImage, importRequests(name, project))),
    caller.call(backupTargetKind.methods.create, { name: "vault", project, spec: targetSpecOf(project) }),
  ]);
  for (const outcome of await Promise.all(calls)) if (outcome.kind !== "done") throw outcome.error;
}

async function createFirstVm(scene: Scene): Promise<void> {
  const { caller, cluster, random } = scene;
  await caller.call(projectKind.methods.update, { name: "default", spec: { maxVms: 2 } });
  for (const name of ["one", "two"])
    await caller.call(volumeKind.methods.create, { name, spec: { sizeBytes: MEBIBYTE, copies: 2 } });
  const spec = {
    image: random.pick(["disk", "silent"]),
    diskCopies: 2,
    volumes: ["one"],
    restartPolicy: RestartPolicy.ALWAYS,
    ...SHORT_TIMEOUTS,
  };
  await caller.call(VmService.method.createVm, { name: "ada", spec });
  // The older the snapshot of the store is, the more a recovery forgets.
  await cluster.clock.delay(random.between(0, 1000));
  await carryOut(scene, ClusterService.method.saveSnapshot, planStoreSnapshot(scene));
  await cluster.clock.delay(5000);
}

function letGuestsWrite({ cluster, ledger, data }: Scene, random: SeededRandom): void {
  const chance = random.pick([0.05, 0.3]);
  cluster.scheduler.after(0, function write(): void {
    data.checkGuests();
    checkCopiedSnapshots(cluster);
    for (const guest of cluster.machines.flatMap(({ host }) => [...host.guests.values()]))
      if (random.chance(chance)) guest.write(() => ledger.nextWrite(), { sync: random.chance(0.7) });
    cluster.scheduler.after(random.between(0, 2000), write);
  });
}

async function sendRequest(scene: Scene, operations: readonly Operation[], locks: Set<string>): Promise<void> {
  for (let tries = 0; tries < 10; tries++) {
    const { method, plan: choose } = pickWeighted(scene.random, operations);
    const plan = choose(scene);
    const needed = plan?.locks ?? [];
    if (plan === undefined || needed.some((lock) => locks.has(lock))) continue;
    for (const lock of needed) locks.add(lock);
    await carryOut(scene, method, plan);
    for (const lock of needed) locks.delete(lock);
    return;
  }
}

function beginFault(scene: Scene, mix: Mix, fault: Fault, ends: Set<() => void>): void {
  const { cluster, random } = scene;
  const targets = cluster.machines.filter(({ host }) => mix.aimsAtGuests && host.guests.size > 0);
  const machine = random.pick(targets.length > 0 ? targets : cluster.machines);
  scene.data.countCopies();
  const begun = machine.power === "on" ? fault.begin(scene, machine) : undefined;
  if (begun === undefined) return;
  cluster.history.record("fault", begun.text);
  scene.data.acceptDamage();
  function end(): void {
    if (!ends.delete(end) || begun?.end === undefined) return;
    cluster.history.record("fault", `this is over: ${begun.text}`);
    begun.end();
  }
  ends.add(end);
  cluster.scheduler.after(begun.durationMs ?? random.pick(mix.faultDurationsMs), end);
}

interface Weighted {
  readonly weight: number;
}

function favour<T extends Weighted>(random: SeededRandom, items: readonly T[], factor: number): readonly T[] {
  return items.map((item) => ({ ...item, weight: item.weight * factor * random.pick([0.3, 1, 1, 3]) }));
}

function pickWeighted<T extends Weighted>(random: SeededRandom, items: readonly T[]): T {
  let rest = random.next() * items.reduce((sum, { weight }) => sum + weight, 0);
  return items.find(({ weight }) => (rest -= weight) < 0) ?? random.pick(items);
}
