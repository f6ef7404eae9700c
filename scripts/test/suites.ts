/**
 * Which command runs which test file, and what the file needs. A file belongs to the first suite that matches it.
 *
 *   level     command          goal
 *   "quick"   `npm test`       5 minutes    what every change needs
 *   "ci"      `.ci/run`        30 minutes   with `npm test` and the demo
 *   "long"    `npm run long`   90 minutes
 *   a set     `npm run long`   30 minutes   one set in each run
 */
import { availableParallelism } from "node:os";
import type { Level } from "./job.ts";
import type { Need } from "./needs/need.ts";

/** `Job` describes most of these fields. */
export interface Suite {
  readonly files: readonly string[];
  readonly level: Level;
  readonly limitMinutes: number;
  readonly needs?: readonly Need[];
  readonly environment?: Readonly<Record<string, string>>;
  readonly nodeFlags?: readonly string[];
  readonly sharedProcess?: string | undefined;
  readonly slots?: number;
  readonly usesMachineNetwork?: boolean;
}

const UNITS = { level: "quick", limitMinutes: 30 } as const;
const SIMULATIONS = {
  ...UNITS,
  nodeFlags: [`--import=${import.meta.resolve("#test/simulation/world/light-signals.ts")}`],
} as const;
const SEEDS = { level: "long", limitMinutes: 60, slots: Infinity } as const;
const QUICK = { level: "quick", limitMinutes: 20 } as const;
const CI = { level: "ci", limitMinutes: 20 } as const;
const LONG = { level: "long", limitMinutes: 20 } as const;
/** A cluster needs about half a processor, but much more while its guests boot. Two cores have room for three. */
const CLUSTERS = { level: "long", limitMinutes: 40, slots: 1.25 } as const;
/** Without KVM, a distribution needs minutes to boot. */
const DISTRIBUTIONS = {
  level: "distributions",
  limitMinutes: 120,
  slots: 2,
  usesMachineNetwork: true,
  environment: { BLIXARD_TEST_DEADLINE_MINUTES: "20" },
} as const;
const PACKAGE = { ...DISTRIBUTIONS, level: "package" } as const;
const BACKENDS = { level: "backends", limitMinutes: 40 } as const;
const KVM = { ...DISTRIBUTIONS, slots: Infinity, needs: ["mmdebstrap", "compiler", "kvm-hosts"] } as const;

const SHOP = ["shop-image"] as const;

const filesIn = (folder: string, ...names: readonly string[]): string[] =>
  names.map((name) => `${folder}/${name}.test.ts`);

const stack = (names: readonly string[], ...backends: readonly Need[]): Suite => ({
  ...BACKENDS,
  files: filesIn("test/stack", ...names),
  slots: 2,
  needs: [...backends, "stack-namespaces"],
});

/** Each takes more than ten seconds. */
const SLOW_UNITS = [
  ...filesIn("src", "backup/direct-archive", "cli/vm/copy-folder", "image/image-store", "store/kv/store-trouble"),
  ...filesIn("src", "telemetry/otlp/outage"),
];
const SLOW_SCENARIOS = [
  ...filesIn("test/simulation/scenarios", "apply-releases", "apply-way-back", "release-speed", "replace-copy"),
  ...filesIn("test/simulation/scenarios", "notifiers", "problems", "staying-up"),
];

/**
 * Each takes less than ten seconds. Other integration tests, also new ones, run in CI. The files of a list share a process,
 * because loading and compiling the product takes longer than most of them.
 */
const QUICK_APPLIES = ["apply", "apply-*", "cli-conflicts"];
const QUICK_CALLS = [
  ...["api-{context,listeners,protocols,services,telemetry,tls}", "operation-ids", "powers", "lost-access"],
  ...["backup-volumes", "backups", "copy-record", "volumes", "snapshots-of-nodes", "object-delivery"],
  ...["certificates", "secrets", "networks", "routes", "vm-ports", "explain-url", "metrics-page"],
];
const QUICK_PROGRAMS = [
  ...["etcd-{external,store}", "failing-tasks", "node-tunnels", "export-secrets", "key-holders", "converter-jail"],
  "telemetry-{doctor-ways,inspection}",
];
/** These have hooks for all their tests, change the machine, or measure the memory of their process. */
const QUICK_ALONE = ["launcher", "etcd-signals", "egress-guard", "assignment-memory"];

/** Real daemons and guests: a boot, the data of a VM, a killed daemon, an apply and the guide's configuration. */
const END_TO_END_IN_CI = [
  ...["guest", "guest-states", "runtime-{qemu,kill,secrets}", "container-image"],
  ...["runtime-{backups,copy,disks,migration,suspend}", "backup", "volumes"],
  ...["kill", "lost-store", "history", "daemon-watch", "apply", "guide"],
];

export const SUITES: readonly Suite[] = [
  { ...CI, files: ["guest/agent/build.test.ts", "images/kvm-probe/build.test.ts"], needs: ["compiler"] },
  { ...UNITS, files: SLOW_UNITS, level: "ci", sharedProcess: "slow-units" },
  { ...SIMULATIONS, files: SLOW_SCENARIOS, level: "ci", sharedProcess: "slow-simulations" },
  // One process for all of them would be the last to end.
  { ...UNITS, files: ["src/{backup,telemetry}/**"], sharedProcess: "units-of-backups-and-telemetry" },
  { ...UNITS, files: ["src/{cli,config,sdk,view,web}/**"], sharedProcess: "units-of-clients" },
  { ...UNITS, files: ["src/**"], sharedProcess: "units" },
  {
    ...LONG,
    files: ["test/faults/*"],
    limitMinutes: 40 * Number(process.env["BLIXARD_TEST_ROUNDS"] ?? 1),
    slots: Infinity,
    needs: ["shop-image", "mmdebstrap", "postgres-image"],
  },
  { ...SEEDS, files: filesIn("test/simulation", "planted-bugs") },
  { ...UNITS, files: filesIn("test/simulation", "simulator") },
  { ...SIMULATIONS, files: ["test/simulation/scenarios/[a-l]*"], sharedProcess: "simulations-a-to-l" },
  { ...SIMULATIONS, files: ["test/simulation/**"], sharedProcess: "simulations" },
  { ...UNITS, files: ["test/*", "{bench,guest,images,scripts}/**", "test/**/support/**"], sharedProcess: "tools" },
  { ...QUICK, files: filesIn("test/integration", ...QUICK_APPLIES), sharedProcess: "applies" },
  { ...QUICK, files: filesIn("test/integration", ...QUICK_CALLS), sharedProcess: "calls" },
  { ...QUICK, files: filesIn("test/integration", ...QUICK_PROGRAMS), sharedProcess: "programs" },
  { ...QUICK, files: filesIn("test/integration", ...QUICK_ALONE) },
  { ...CI, files: filesIn("test/integration", "image-builds"), needs: ["buildah", "podman"] },
  { ...CI, files: filesIn("test/integration", "database-questions"), needs: ["database-servers"] },
  { ...LONG, files: filesIn("test/integration", "ntfy"), needs: ["ntfy"] },
  { ...LONG, files: filesIn("test/integration", "reading-calls") },
  { ...CI, files: ["test/integration/**"] },
  { ...LONG, files: ["test/calls/*"], needs: ["database-servers", "drivers"] },

  { ...CI, files: filesIn("test/docs", "tutorial") },
  { ...LONG, files: filesIn("test/docs", "guides"), limitMinutes: 40, needs: ["ssh-guest"] },
  { ...DISTRIBUTIONS, files: filesIn("test/docs", "run-a-service"), slots: Infinity, needs: ["mmdebstrap", "go"] },
  { ...UNITS, files: filesIn("test/docs", "tour") },
  { ...UNITS, files: ["test/docs/**"], sharedProcess: "documents" },

  { ...CI, files: filesIn("test/e2e", ...END_TO_END_IN_CI) },
  { ...CI, files: filesIn("test/e2e", "cli-process"), needs: ["shells"] },
  { ...LONG, files: filesIn("test/e2e", "vm-ssh"), needs: ["ssh-guest"] },
  {
    ...LONG,
    files: filesIn("test/e2e", "debian-images"),
    needs: ["mmdebstrap", "nginx-image", "postgres-image"],
  },
  { ...LONG, files: filesIn("test/e2e", "official-images"), needs: ["mmdebstrap"] },
  { ...LONG, files: ["test/e2e/**"] },
  { ...CI, files: ["test/fixtures/**"], needs: ["etcd-versions"] },

  // The second one has a failover with real guests.
  { ...CLUSTERS, files: filesIn("test/cluster", "forming", "guests"), level: "ci" },
  // It runs four nodes with real guests, which export all their telemetry.
  { ...CLUSTERS, files: filesIn("test/cluster", "live-check"), slots: Infinity },
  {
    ...CLUSTERS,
    files: filesIn("test/cluster", "calm"),
    limitMinutes: 20 + Number(process.env["BLIXARD_TEST_CALM_MINUTES"] ?? 0),
  },
  { ...CLUSTERS, files: filesIn("test/cluster", "vm-ssh"), needs: ["ssh-guest"] },
  { ...LONG, files: filesIn("test/cluster", "etcd-versions"), needs: ["etcd-versions"] },
  { ...CLUSTERS, files: filesIn("test/cluster", "releases"), limitMinutes: 60, needs: SHOP },
  { ...CLUSTERS, files: filesIn("test/cluster", "night"), needs: [...SHOP, "browser"] },
  {
    ...CLUSTERS,
    files: filesIn("test/cluster", "apply-stack"),
    limitMinutes: 40,
    needs: [...SHOP, "mmdebstrap", "postgres-image"],
  },
  {
    ...CLUSTERS,
    files: filesIn("test/cluster", "compose"),
    slots: Infinity,
    needs: [...SHOP, "mmdebstrap", "postgres-image", "nginx-image", "redis-image", "buildah", "psql"],
  },
  { ...CLUSTERS, files: filesIn("test/cluster", "calls"), needs: [...SHOP, "mmdebstrap", "postgres-image"] },
  {
    ...CLUSTERS,
    files: filesIn("test/cluster", "slow-pages"),
    limitMinutes: 60,
    slots: Infinity,
    needs: ["mmdebstrap", "postgres-image", "site-images"],
  },
  { ...CLUSTERS, files: filesIn("test/cluster", "shared-vm"), needs: ["mmdebstrap", "nginx-image"] },
  { ...CLUSTERS, files: ["test/cluster/**"] },

  { ...CI, files: filesIn("test/web", "real-guest", "other-sites"), needs: ["browser"] },
  { ...LONG, files: ["test/web/**"], limitMinutes: 40, needs: ["browser"] },
  { ...CI, files: filesIn("test/deploy", "systemd"), needs: ["systemd"] },
  { ...LONG, files: filesIn("test/deploy", "grafana", "prometheus-live") },
  { ...CI, files: ["test/deploy/**"] },
  { ...LONG, files: ["test/setup/**"], usesMachineNetwork: true },

  stack(["cluster", "network"]),
  stack(["systemd"], "systemd"),
  stack(["alerts", "opentelemetry-page"], "collector"),
  stack(["outage"], "collector", "jaeger"),
  stack(["life"], "collector", "jaeger", "victorialogs"),
  stack(["doctor-twice", "guest-series", "metric-routes"], "collector", "prometheus"),
  stack(["calls", "doctor"], "collector", "jaeger", "prometheus"),
  stack(["rules"], "promtool"),
  stack(["collector-configurations"], "collector", "collector-oldest", "collector-datadog"),
  { ...BACKENDS, files: ["test/s3/**"], needs: ["s3-servers"] },
  { ...BACKENDS, files: ["test/qemu/**"], needs: ["newer-qemu"] },

  { ...PACKAGE, files: filesIn("test/package", "release"), needs: ["compiler"] },
  { ...PACKAGE, files: ["test/package/**"], needs: ["mmdebstrap", "lintian", "compiler"] },
  { ...KVM, files: ["test/kvm/hardened/*"], level: "package", needs: ["mmdebstrap", "compiler", "hardened-host"] },
  { ...PACKAGE, files: ["test/fresh/**"], slots: Infinity, needs: ["mmdebstrap"] },

  { ...LONG, files: filesIn("test/images", "like-docker"), needs: ["mmdebstrap", "runc"], usesMachineNetwork: true },
  {
    ...DISTRIBUTIONS,
    files: filesIn("test/images", "sdks"),
    needs: ["mmdebstrap", "pip", "go", "collector", "jaeger", "prometheus"],
  },
  { ...DISTRIBUTIONS, files: filesIn("test/images", "sdk-counts"), needs: ["mmdebstrap", "pip", "go"] },
  { ...DISTRIBUTIONS, files: ["test/images/**"], needs: ["mmdebstrap", "disk-tools"] },

  // A host cannot leave its cluster, so these two come in this order.
  { ...KVM, files: ["test/kvm/*"], level: "kvm-host" },
  { ...KVM, files: ["test/kvm/cluster/*"], level: "kvm-cluster" },
];

/** Further runs of some files. The name of such a job is `FILE@VARIANT`. */
export const VARIANTS: Readonly<Record<string, Pick<Suite, "files" | "level"> & Partial<Suite>>> = {
  "many-seeds": {
    ...SEEDS,
    files: filesIn("test/simulation", "simulator"),
    environment: { BLIXARD_TEST_RUNS: "500", BLIXARD_TEST_THREADS: "2" },
  },
  // Versions of QEMU differ in how they move, copy and save a machine, and in their processors.
  "newer-qemu": {
    files: [
      ...filesIn("test/e2e", "runtime-{backups,copy,migration,processor,suspend,templates}"),
      ...filesIn("test/integration", "disk-copy"),
      ...filesIn("test/cluster", "migration"),
    ],
    level: "backends",
    needs: ["newer-qemu"],
  },
};

/** Each thread of a type checker works out the shared types for itself, and other jobs use the other processors. */
const CHECKERS = String(Math.ceil(availableParallelism() / 2));

export const CHECKS: Readonly<Record<string, readonly string[]>> = {
  types: ["tsc", "--noEmit", "--checkers", CHECKERS],
  "types-of-pages": ["tsc", "--noEmit", "--checkers", CHECKERS, "--project", "src/web/pages"],
  lint: ["oxlint", "--type-aware", "--deny-warnings"],
  format: ["oxfmt", "--check"],
  "dead-code": ["knip"],
  "generated-code": ["node", "scripts/generate.ts", "--check"],
};

/** Types and lint are checked by Go programs, whose garbage collector would take a third of the time. */
export const CHECK = { ...QUICK, environment: { GOGC: "400", GOMAXPROCS: CHECKERS } } as const;

/** Only the benchmarks that count or measure memory are jobs. `npm run bench` reports on all. */
export const BENCHMARK = { level: "long", limitMinutes: 60, slots: Infinity } as const;
