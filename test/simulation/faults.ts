/** Everything that can go wrong in a run. Each fault ends by itself, or at the latest when `endFaults` is called. */
import { succeeds } from "#base/waiting.ts";
import { TRASH_MS } from "#disks/rules/disk-set.ts";
import { currentMigration } from "#model/vm/vm-migration.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { DriveState, SimulatedFault } from "#runtime/simulated/simulated-host.ts";
import { completeDiskCopy } from "#disks/rules/disk-copy.ts";
import { liveDisksOn } from "#model/vm/move-vm.ts";
import { LONGEST_DOWNTIME_MS } from "./checker/downtime-checker.ts";
import { isVolume } from "./checker/ledger.ts";
import { pickAny, pickVm, type Scene } from "./workload/operation.ts";
import { allow } from "./workload/permits.ts";
import { flap, peersOf } from "./world/bad-links.ts";
import { loseQuorum } from "./world/cluster.ts";
import type { SimulatedMachine } from "./world/machine.ts";
import { skipDay } from "./world/skip-day.ts";

export interface Fault {
  /** How often it is chosen, compared with the others. */
  readonly weight: number;
  /** Undefined: it cannot happen now. */
  readonly begin: (scene: Scene, machine: SimulatedMachine) => BegunFault | undefined;
}

interface BegunFault {
  readonly text: string;
  /** Default: a random time. */
  readonly durationMs?: number;
  /** Absent: it is over at once. */
  readonly end?: () => void;
}

const hostFaults: readonly SimulatedFault[] = [
  "launch_fails",
  "boot_hangs",
  "shutdown_is_ignored",
  "call_fails",
  "disk_is_full",
];

function powerOff(machine: SimulatedMachine): BegunFault {
  machine.powerOff();
  return { text: `${machine.id} loses its power`, end: machine.start };
}

/** Some of these faults last long enough to show a VM that stays down. */
function breakDrive({ random }: Scene, { id, host }: SimulatedMachine, state: DriveState): BegunFault {
  const crawlMs = random.pick([500, 1_500, 3_000, 15_000]);
  host.setDrive(state, { crawlMs });
  return {
    text: `the drive of ${id} is ${state}${state === "crawling" ? `, with ${crawlMs} ms for a write` : ""}`,
    ...(random.chance(0.2) && { durationMs: LONGEST_DOWNTIME_MS + 25_000 }),
    end: () => host.setDrive("well"),
  };
}

/** One machine at most is destroyed, and never the last server. */
function destroy({ cluster }: Scene, machine: SimulatedMachine): BegunFault | undefined {
  const { machines } = cluster;
  const isLastServer = machine.isServer && machines.filter(({ isServer }) => isServer).length === 1;
  if (isLastServer || machines.some(({ power }) => power === "destroyed")) return undefined;
  machine.destroy();
  return { text: `${machine.id} is destroyed` };
}

/** The copy of a VM's disks is damaged, and is needed before anybody can notice that. */
function damageCopy(scene: Scene): BegunFault | undefined {
  const { cluster, random, moments } = scene;
  const hasCopy = ({ placement }: Vm): boolean => completeDiskCopy(placement) !== undefined;
  // Few VMs move or are stopped, and no boot tests their copies.
  const isRare = ({ placement, status }: Vm): boolean =>
    currentMigration(placement) !== undefined || status.state === "stopped";
  const vm = pickVm(scene, (each) => hasCopy(each) && isRare(each)) ?? pickVm(scene, hasCopy);
  const own = cluster.machines.find(({ id }) => id === vm?.placement?.nodeId);
  const copy = cluster.machines.find(({ id }) => id === completeDiskCopy(vm?.placement)?.toNodeId);
  const disk =
    vm &&
    pickAny(
      random,
      moments.disksOf(vm.intent.id).filter(({ expected }) => !expected.has(0)),
    );
  // A VM that was restored from a backup of this one has the same content.
  const files = copy?.host.storedDisks().filter(({ path }) => path.startsWith(`vms/${vm?.intent.id}/`));
  const file = files?.find(({ content }) => disk?.expected.has(content));
  if (own === undefined || disk === undefined || file === undefined) return undefined;
  // A machine that waits for a guest has checked and opened its files, so nothing could notice the damage.
  if (copy?.host.guests.has(vm?.intent.id ?? "") === true) return undefined;
  // No boot shows that a volume has rotted, because it can be attached to a guest that runs.
  const damage = random.pick(
    isVolume(disk) ? (["destroy", "corrupt"] as const) : (["destroy", "corrupt", "rot", "rot"] as const),
  );
  file[damage]();
  scene.data.markDamaged(disk);
  const set = vm?.placement && liveDisksOn(vm.placement, copy?.id);
  if (set !== undefined) scene.ledger.damagedSetIds.add(set.id);
  disk.hasRotted ||= damage === "rot";
  const text = `${file.path} on ${copy?.id} is damaged (${damage})`;
  if (random.chance(0.3)) return { text };
  const loss = powerOff(own);
  // The node stays away until the VM has moved to the damaged copy.
  return { ...loss, text: `${text}, and ${loss.text}`, durationMs: random.pick([25_000, 45_000]) };
}

/** A day that passes may empty the trash. A clock that only jumps by a day must not. */
function passDay(scene: Scene, machine: SimulatedMachine): BegunFault {
  const { cluster, random } = scene;
  if (random.chance(0.5)) {
    machine.stepClock(TRASH_MS + 3_600_000);
    return { text: `the clock of ${machine.id} is a day ahead`, end: () => machine.stepClock(-TRASH_MS - 3_600_000) };
  }
  scene.data.letTrashExpire();
  void succeeds(skipDay(cluster));
  return { text: "a day passes" };
}

/** An operator goes back to a snapshot of the store, and so accepts that VMs go back to where they were then. */
function recoverStore(scene: Scene): BegunFault | undefined {
  const { cluster, ledger, storeSnapshot } = scene;
  if (storeSnapshot === undefined || cluster.wasRecovered) return undefined;
  const servers = cluster.machines.filter(({ isServer, power }) => isServer && power === "on");
  for (const server of servers) server.killDaemon();
  allow([...ledger.disks.values()], (disk) => ({
    accepts: (content) => disk.past.has(content),
    keepsData: !isVolume(disk),
  }));
  const recovered = cluster.recoverStore(storeSnapshot);
  return {
    text: "the store goes back to its snapshot",
    end: () => void recovered.then(() => servers.forEach((server) => server.start())),
  };
}

export const faults: Readonly<Record<string, Fault>> = {
  kill: {
    weight: 6,
    begin(_scene, machine) {
      machine.killDaemon();
      return { text: `the daemon of ${machine.id} is killed`, end: () => machine.power === "on" && machine.start() };
    },
  },
  pause: {
    weight: 2,
    begin({ random }, machine) {
      const durationMs = random.pick([2000, 8000, 30_000]);
      machine.pauseDaemon(durationMs);
      return { text: `the daemon of ${machine.id} stands still for ${durationMs / 1000} s` };
    },
  },
  power: { weight: 5, begin: (_scene, machine) => powerOff(machine) },
  guardian: {
    weight: 1,
    begin: (_scene, machine) => (machine.host.loseGuardian(), { text: `the guardian of ${machine.id} ends` }),
  },
  relay: {
    weight: 2,
    begin: (_scene, machine) => (
      machine.host.killCopyProcesses(),
      { text: `the relays and the servers of copies on ${machine.id} crash` }
    ),
  },
  full: { weight: 2, begin: (scene, machine) => breakDrive(scene, machine, "full") },
  drive: {
    weight: 4,
    begin: (scene, machine) => breakDrive(scene, machine, scene.random.pick(["failing", "hanging", "crawling"])),
  },
  destruction: { weight: 1, begin: destroy },
  partition: {
    weight: 6,
    begin({ cluster, random }, machine) {
      const others = peersOf(cluster, machine.id);
      const near = [machine.id, ...others.filter(() => random.chance(0.15))];
      const far = others.filter((id) => !near.includes(id) && random.chance(0.8));
      return { text: `${near.join(", ")} cannot reach ${far.join(", ")}`, end: cluster.network.cut(near, far) };
    },
  },
  oneWay: {
    weight: 3,
    begin({ cluster, random }, { id }) {
      const others = peersOf(cluster, id).filter(() => random.chance(0.8));
      const [from, to] = random.chance(0.5) ? [[id], others] : [others, [id]];
      return {
        text: `packets from ${from.join(", ")} to ${to.join(", ")} are lost`,
        end: cluster.network.cutOneWay(from, to),
      };
    },
  },
  flapping: {
    weight: 3,
    begin({ cluster, random }, { id }) {
      // Outages of about two seconds end just before or after a verdict.
      const longestMs = { down: random.pick([500, 3000, 3000, 16_000]), up: random.pick([200, 1000, 5000]) };
      const nextMs = (isDown: boolean): number => random.between(0.3, 1) * (isDown ? longestMs.down : longestMs.up);
      return { text: `the link of ${id} flaps`, end: flap(cluster, id, nextMs) };
    },
  },
  quorum: {
    weight: 1,
    begin: ({ cluster }) => ({ text: "the store has no quorum, so no lease expires", end: loseQuorum(cluster) }),
  },
  loss: {
    weight: 3,
    begin({ cluster: { network }, random }) {
      Object.assign(network.faults, { loss: random.pick([0.01, 0.1]), slowness: random.pick([0, 0.02, 0.2]) });
      return {
        text: "the network loses and delays messages",
        end: () => Object.assign(network.faults, { loss: 0, slowness: 0 }),
      };
    },
  },
  clock: {
    weight: 2,
    begin({ random }, machine) {
      const byMs = random.pick([-3_600_000, -20_000, 20_000, 3_600_000]);
      machine.stepClock(byMs);
      return { text: `the clock of ${machine.id} jumps by ${byMs / 1000} s`, end: () => machine.stepClock(-byMs) };
    },
  },
  day: { weight: 0.5, begin: passDay },
  hypervisor: {
    weight: 3,
    begin({ cluster, random }) {
      const fault = random.pick(hostFaults);
      cluster.hostFaults[fault] = random.pick([0.1, 0.5]);
      return { text: `hosts have the fault ${fault}`, end: () => (cluster.hostFaults[fault] = 0) };
    },
  },
  guest: {
    weight: 4,
    begin({ random }, machine) {
      const guest = pickAny(
        random,
        machine.host.guests.values().filter(({ state }) => state === "ready"),
      );
      const cause = random.pick(["reboot", "reboot", "shutdown", "panic", "completed", "program_failed"] as const);
      guest?.end(cause);
      return guest && { text: `guest ${guest.vmId} ends by itself: ${cause}` };
    },
  },
  hang: {
    weight: 2,
    begin({ random }, machine) {
      const guest = pickAny(random, machine.host.guests.values());
      if (guest === undefined) return undefined;
      guest.isHung = true;
      return { text: `guest ${guest.vmId} hangs`, end: () => (guest.isHung = false) };
    },
  },
  damage: { weight: 6, begin: damageCopy },
  target: {
    weight: 1,
    begin({ cluster: { targets } }) {
      targets.fault = "BACKUP_TARGET_UNAVAILABLE";
      return { text: "the backup targets do not answer", end: () => (targets.fault = undefined) };
    },
  },
  authority: {
    weight: 1,
    begin({ cluster: { authority }, random }) {
      const limit = { state: "rate_limited", problem: "too many orders", retryAfterMs: 30_000 } as const;
      authority.fault = random.pick(["hangs", "wrong_name", limit] as const);
      return {
        text: `the ACME server fails: ${JSON.stringify(authority.fault)}`,
        end: () => (authority.fault = undefined),
      };
    },
  },
  recovery: { weight: 0.5, begin: recoverStore },
};
