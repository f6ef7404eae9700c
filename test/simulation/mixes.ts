/** A mix says how a run combines the operations and the faults. All mixes have the same checkers. */
import type { SeededRandom } from "#test/support/seeded-random.ts";

export interface Mix {
  readonly nodes: readonly number[];
  readonly servers: readonly number[];
  /** The run begins with a VM that has a copy and a volume, and its project may have only one more VM. */
  readonly hasFewVms: boolean;
  /** The run begins with a group that gets good and bad versions. Its faults must not make a good one fail. */
  readonly hasReleases?: boolean;
  /** The run begins with a stack that gets good and bad builds through applies. */
  readonly hasStack?: boolean;
  /** Returns the factor for the weight of the operations that call this method. */
  readonly factorOf: (methodName: string) => number;
  readonly steps: number;
  /** Returns the time between two requests. */
  readonly pauseMs: (random: SeededRandom) => number;
  /** A run takes one of these as the chance that a fault begins with a step. */
  readonly faultChances: readonly number[];
  /** The weights of the faults with these names are multiplied by these factors. */
  readonly faultFactors?: Readonly<Record<string, number>>;
  /** Faults hit only the machines that run a guest, if there are any. */
  readonly aimsAtGuests?: boolean;
  readonly faultDurationsMs: readonly number[];
}

export const mixes = {
  /** It has every operation of the API. */
  wide: {
    nodes: [3, 4, 5],
    servers: [1, 3],
    hasFewVms: false,
    factorOf: () => 1,
    steps: 150,
    pauseMs: (random) => random.pick([0, 20, 200, 1000, 1000, 3000, 6000]),
    faultChances: [0.02, 0.08, 0.15],
    faultDurationsMs: [500, 3000, 10_000, 25_000, 45_000],
  },
  /** Few VMs get all requests, in quick succession. So most requests and faults meet work that is half done. */
  dense: {
    nodes: [3],
    servers: [1, 1, 1, 3],
    hasFewVms: true,
    factorOf(methodName) {
      if (/^(Get|List|Watch|Explain)/.test(methodName)) return 0;
      if (/^(Apply|CreateVm|DeleteVm|DeleteVolume|CreateBackup|DrainNode)$/.test(methodName)) return 0.25;
      return /(Vm|Migration|Snapshot|Volume|Trash|Backup|BackupJob|Node)$/.test(methodName) ? 1 : 0;
    },
    steps: 200,
    pauseMs: (random) => random.between(0, random.pick([30, 100, 100, 300, 1000, 5000])),
    faultChances: [0.02, 0.08, 0.15],
    faultDurationsMs: [100, 500, 500, 3000, 3000, 25_000],
  },
  /**
   * Faults damage data, and users ask for little. So the cluster decides alone what it deletes. In the other mixes, a
   * user has usually replaced or given up the data before that.
   */
  unattended: {
    nodes: [3, 4],
    servers: [3],
    hasFewVms: true,
    factorOf: (methodName) =>
      ({ GetVm: 10, SaveSnapshot: 0.5, MigrateVm: 0.5, StartVm: 1, StopVm: 0.5, UpdateVm: 0.25 })[methodName] ?? 0,
    steps: 15,
    pauseMs: (random) => random.pick([1000, 10_000, 20_000]),
    faultChances: [0.3, 0.6],
    faultFactors: { damage: 8, power: 5, recovery: 30 },
    aimsAtGuests: true,
    faultDurationsMs: [3000, 45_000, 120_000, 120_000],
  },
  /** A VM has few places for its copy. So copies end, and come back to the same node, while the guest goes on writing. */
  copies: {
    nodes: [2, 2, 3],
    servers: [1],
    hasFewVms: true,
    factorOf: (methodName) =>
      /^(Get|Start)Vm$/.test(methodName)
        ? 5
        : Number(/^(Stop|Restart|Suspend|Update|Scrub|Migrate)Vm$|VmSnapshot$/.test(methodName)),
    steps: 30,
    pauseMs: (random) => random.pick([200, 5000, 15_000, 30_000]),
    faultChances: [0.3, 0.6],
    faultFactors: {
      full: 3,
      drive: 3,
      relay: 3,
      loss: 3,
      partition: 2,
      guest: 0.3,
      destruction: 0,
      day: 0,
      target: 0,
      authority: 0,
    },
    faultDurationsMs: [3000, 25_000, 25_000, 45_000],
  },
  /** One group gets version after version, while nodes, leaders and links fail. */
  releases: {
    nodes: [3, 4],
    servers: [1, 3, 3],
    hasFewVms: false,
    hasReleases: true,
    factorOf(methodName) {
      if (/^(Scale|Undo|Promote|Restart|Get)Group$|^UncordonNode$/.test(methodName)) return 1;
      return /^(DeleteVm|RestartVm|MigrateVm|DrainNode)$/.test(methodName) ? 0.2 : 0;
    },
    steps: 40,
    pauseMs: (random) => random.pick([50, 2000, 10_000, 30_000]),
    faultChances: [0.05, 0.15, 0.3],
    faultFactors: { guest: 0, hypervisor: 0, full: 0, drive: 0, damage: 0, target: 0, authority: 0, recovery: 0 },
    faultDurationsMs: [500, 3000, 10_000, 25_000],
  },
  /** A stack gets build after build, and some are undone, while nodes, leaders and links fail. */
  applies: {
    nodes: [3],
    servers: [1, 3, 3],
    hasFewVms: false,
    hasStack: true,
    factorOf: (methodName) => Number(methodName === "ListApplies"),
    steps: 25,
    pauseMs: (random) => random.pick([50, 2000, 15_000, 40_000]),
    faultChances: [0.05, 0.15, 0.3],
    faultFactors: {
      guest: 0,
      hypervisor: 0,
      full: 0,
      drive: 0,
      damage: 0,
      target: 0,
      authority: 0,
      recovery: 0,
      destruction: 0,
    },
    faultDurationsMs: [500, 3000, 10_000, 25_000],
  },
} satisfies Record<string, Mix>;

export type MixName = keyof typeof mixes;

export const mixNames = Object.keys(mixes) as readonly MixName[];

/** Consecutive seeds take the mixes in turn. */
export function mixOf(seed: number): MixName {
  return mixNames[seed % mixNames.length] ?? "wide";
}

/** The mix `edits` has a small cluster and a story of its own (`edits/`), so it runs only if it is named. */
export type RunName = MixName | "edits";
