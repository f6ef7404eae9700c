/**
 * Which command runs which test file, and what the file needs. A file belongs to the first suite that matches it.
 *
 *   level "quick"  `npm test`       what every change needs
 *   level "ci"     `.ci/run`        also the most valuable of the long tests; all of it must end within 55 minutes
 *   level "gate"   `npm run gate`   everything
 */
import type { Level } from "./job.ts";
import type { Need } from "./needs/need.ts";

/** `Job` describes most of these fields. */
export interface Suite {
  readonly files: readonly string[];
  readonly level: Level;
  readonly limitMinutes: number;
  readonly reads: readonly string[];
  readonly needs?: readonly Need[];
  readonly environment?: Readonly<Record<string, string>>;
  readonly sharedProcess?: string | undefined;
  readonly slots?: number;
  readonly usesMachineNetwork?: boolean;
  readonly hasGuests?: boolean;
}

/** These tests check that data is kept, so they never get a second run. */
export const GUARDS_DATA = /backup|copy|disk|kill|lost-store|migration|recovery|snapshot|suspend|tutorial|volume/;

const EVERYTHING = ["**"];
const LIBRARIES = ["package-lock.json"];
/** For tests that start processes of Blixard, and so use more than they import. */
const PROGRAM = [
  ...LIBRARIES,
  "{bin,examples,images,src}/**",
  "scripts/{build.ts,setup/**}",
  "test/**/*.{c,go,jsonl,py,txt}",
];
const DOCUMENTS = [...PROGRAM, "*.md", "docs/**"];
const DEPLOYMENT = [...PROGRAM, "{deploy,telemetry}/**", "docs/how-to/**", "scripts/{package,stack}/**"];
/** The threads of the simulator load more than its tests import. */
const SIMULATOR = [...LIBRARIES, "src/**", "test/{simulation,support}/**"];

const UNITS = { level: "quick", limitMinutes: 30, reads: LIBRARIES } as const;
const SEEDS = { level: "gate", limitMinutes: 120, reads: SIMULATOR, slots: Infinity } as const;
const PROCESSES = { limitMinutes: 20, reads: PROGRAM } as const;
const GUESTS = { ...PROCESSES, hasGuests: true } as const;
const CLUSTERS = { ...GUESTS, limitMinutes: 40, slots: 2 } as const;
/** Without KVM, a distribution needs minutes to boot. */
const DISTRIBUTIONS = {
  level: "gate",
  limitMinutes: 120,
  reads: DEPLOYMENT,
  slots: 2,
  usesMachineNetwork: true,
  environment: { BLIXARD_TEST_DEADLINE_MINUTES: "20" },
} as const;
const STACK = { level: "gate", limitMinutes: 40, reads: DEPLOYMENT, slots: 2 } as const;
const KVM = { ...DISTRIBUTIONS, slots: Infinity, needs: ["mmdebstrap", "compiler", "kvm-hosts"] } as const;

const SHOP = ["shop-image"] as const;

const filesIn = (folder: string, ...names: readonly string[]): string[] =>
  names.map((name) => `${folder}/${name}.test.ts`);

const stack = (names: readonly string[], ...backends: readonly Need[]): Suite => ({
  ...STACK,
  files: filesIn("test/stack", ...names),
  needs: [...backends, "stack-namespaces"],
});

export const SUITES: readonly Suite[] = [
  { ...UNITS, files: ["images/{agent,kvm-probe}/build.test.ts"], level: "ci", reads: PROGRAM, needs: ["compiler"] },
  { ...UNITS, files: ["src/{backup,telemetry}/**"], sharedProcess: "units-of-backups-and-telemetry" },
  { ...UNITS, files: ["src/**"], sharedProcess: "units" },
  { ...SEEDS, files: filesIn("test/simulation", "planted-bugs") },
  { ...UNITS, files: filesIn("test/simulation", "simulator"), reads: SIMULATOR },
  { ...UNITS, files: ["test/simulation/**"], sharedProcess: "simulations" },
  { ...UNITS, files: ["test/*"], sharedProcess: "tools", reads: EVERYTHING },
  { ...UNITS, files: ["{bench,images,scripts}/**", "test/**/support/**"], sharedProcess: "tools", reads: DEPLOYMENT },
  { ...PROCESSES, files: ["test/integration/**"], level: "quick" },

  {
    ...GUESTS,
    files: filesIn("test/docs", "guides"),
    level: "ci",
    limitMinutes: 40,
    reads: DOCUMENTS,
    needs: ["ssh-guest"],
  },
  {
    ...DISTRIBUTIONS,
    files: filesIn("test/docs", "run-a-service"),
    reads: [...PROGRAM, "scripts/demo{.ts,/**}", "docs/tutorials/run-a-service.md"],
    slots: Infinity,
    needs: ["mmdebstrap", "go"],
  },
  { ...PROCESSES, files: ["test/docs/**"], level: "quick", limitMinutes: 30, reads: DOCUMENTS },
  { ...PROCESSES, files: filesIn("test/e2e", "cli-process"), level: "ci", needs: ["shells"] },
  // CI runs the demo itself.
  { ...GUESTS, files: filesIn("test/e2e", "demo"), level: "gate", reads: [...PROGRAM, "scripts/demo{.ts,/**}"] },
  { ...GUESTS, files: filesIn("test/e2e", "vm-ssh"), level: "ci", needs: ["ssh-guest"] },
  {
    ...PROCESSES,
    files: filesIn("test/e2e", "sdk"),
    level: "ci",
    reads: [...PROGRAM, "scripts/package{-client.ts,/**}"],
  },
  // Each takes minutes. CI has shorter tests of the same parts: `integration/secrets` and `e2e/runtime-secrets`.
  { ...PROCESSES, files: filesIn("test/e2e", "cluster-key", "guest-secrets", "node-report"), level: "gate" },
  { ...PROCESSES, files: filesIn("test/e2e", "guest-calls"), level: "ci" },
  { ...GUESTS, files: filesIn("test/e2e", "guide"), level: "ci", reads: DOCUMENTS },
  { ...PROCESSES, files: filesIn("test/e2e", "vendor-blocks"), level: "ci", reads: DOCUMENTS },
  {
    ...GUESTS,
    files: filesIn("test/e2e", "{apply,container-image,demo-image,guest*,runtime-*,templates}"),
    level: "ci",
  },
  { ...PROCESSES, files: ["test/e2e/**"], level: "ci" },

  { ...CLUSTERS, files: filesIn("test/cluster", "forming"), level: "ci", hasGuests: false },
  { ...CLUSTERS, files: filesIn("test/cluster", "jail"), level: "ci", reads: DOCUMENTS },
  // It runs four nodes with real guests, which export all their telemetry.
  { ...CLUSTERS, files: filesIn("test/cluster", "live-check"), level: "gate", reads: DEPLOYMENT, slots: Infinity },
  { ...CLUSTERS, files: filesIn("test/cluster", "vm-ssh"), level: "gate", needs: ["ssh-guest"] },
  { ...PROCESSES, files: filesIn("test/cluster", "etcd-versions"), level: "gate", needs: ["etcd-versions"] },
  { ...CLUSTERS, files: filesIn("test/cluster", "releases"), level: "gate", limitMinutes: 60, needs: SHOP },
  { ...CLUSTERS, files: ["test/cluster/**"], level: "gate" },
  {
    ...PROCESSES,
    files: ["test/faults/*"],
    level: "gate",
    limitMinutes: 40 * Number(process.env["BLIXARD_TEST_ROUNDS"] ?? 1),
    slots: Infinity,
    needs: ["shop-image", "mmdebstrap", "postgres-image"],
  },
  { ...PROCESSES, files: filesIn("test/web", "limits"), level: "gate", needs: ["browser"] },
  { ...PROCESSES, files: ["test/web/**"], level: "ci", needs: ["browser"] },
  { ...PROCESSES, files: filesIn("test/deploy", "systemd"), level: "ci", reads: DEPLOYMENT, needs: ["systemd"] },
  { ...PROCESSES, files: ["test/deploy/**"], level: "ci", reads: DEPLOYMENT },
  { ...PROCESSES, files: ["test/setup/**"], level: "ci", usesMachineNetwork: true },

  stack(["cluster", "network"]),
  stack(["systemd"], "systemd"),
  stack(["alerts", "opentelemetry-page"], "collector"),
  stack(["outage"], "collector", "jaeger"),
  stack(["life"], "collector", "jaeger", "victorialogs"),
  stack(["doctor-twice", "guest-series", "metric-routes"], "collector", "prometheus"),
  stack(["doctor"], "collector", "jaeger", "prometheus"),
  stack(["rules"], "promtool"),
  stack(["collector-configurations"], "collector", "collector-oldest", "collector-datadog"),
  {
    ...GUESTS,
    files: ["test/fixtures/**"],
    level: "gate",
    reads: [...PROGRAM, "test/fixtures/**"],
    needs: ["etcd-versions"],
  },
  { ...PROCESSES, files: ["test/s3/**"], level: "gate", needs: ["s3-servers"] },
  { ...GUESTS, files: ["test/qemu/**"], level: "gate", needs: ["newer-qemu"] },
  {
    ...DISTRIBUTIONS,
    files: filesIn("test/package", "release"),
    reads: [...DEPLOYMENT, "scripts/**"],
    needs: ["compiler"],
  },
  { ...DISTRIBUTIONS, files: ["test/package/**"], needs: ["mmdebstrap", "lintian", "compiler"] },
  {
    ...DISTRIBUTIONS,
    files: filesIn("test/images", "sdks"),
    reads: [...DEPLOYMENT, "test/images/sdk-programs/**"],
    needs: ["mmdebstrap", "pip", "go", "collector", "jaeger", "prometheus"],
  },
  {
    ...DISTRIBUTIONS,
    files: filesIn("test/images", "sdk-counts"),
    reads: [...PROGRAM, "test/images/sdk-servers/**"],
    needs: ["mmdebstrap", "pip", "go"],
  },
  { ...DISTRIBUTIONS, files: ["test/images/**"], needs: ["mmdebstrap", "disk-tools"] },
  { ...DISTRIBUTIONS, files: ["test/fresh/**"], reads: EVERYTHING, slots: Infinity, needs: ["mmdebstrap"] },
  // A host cannot leave its cluster, so these two come in this order.
  { ...KVM, files: ["test/kvm/*"] },
  { ...KVM, files: ["test/kvm/cluster/*"] },
];

/** Further runs of some files, which only the gate makes. The name of such a job is `FILE@VARIANT`. */
export const VARIANTS: Readonly<Record<string, Pick<Suite, "files" | "level"> & Partial<Suite>>> = {
  long: {
    files: [
      ...filesIn("test/cluster", "private-networks"),
      ...filesIn("test/e2e", "kill"),
      ...filesIn("test/integration", "backup-faults"),
    ],
    level: "gate",
    limitMinutes: 120,
    environment: {
      BLIXARD_TEST_BACKUP_FAULTS: "200",
      BLIXARD_TEST_FAULTS: "18",
      BLIXARD_TEST_KILLS: "50",
      BLIXARD_TEST_MOVES: "30",
      BLIXARD_TEST_OPERATIONS: "200",
    },
  },
  "many-faults": {
    files: filesIn("test/integration", "disk-copy"),
    level: "gate",
    limitMinutes: 120,
    environment: { BLIXARD_TEST_FAULTS: "200" },
  },
  "many-seeds": {
    ...SEEDS,
    files: filesIn("test/simulation", "simulator"),
    environment: { BLIXARD_TEST_RUNS: "1000", BLIXARD_TEST_THREADS: "2" },
  },
  "five-nodes": {
    files: filesIn("test/cluster", "elections", "guests", "maintenance"),
    level: "gate",
    slots: 3,
    environment: { BLIXARD_TEST_NODES: "5", BLIXARD_TEST_FAULTS: "9" },
  },
  "newer-qemu": {
    files: [
      ...filesIn(
        "test/e2e",
        "guest*",
        "runtime-*",
        "container-image",
        "start-errors",
        "templates",
        "vm-ssh",
        "volumes",
      ),
      ...filesIn("test/integration", "backup-disks", "disk-copy"),
      ...filesIn("test/cluster", "migration", "templates", "volumes"),
    ],
    level: "gate",
    needs: ["newer-qemu"],
  },
};

export const CHECKS: Readonly<Record<string, readonly string[]>> = {
  types: ["tsc", "--noEmit"],
  "types-of-pages": ["tsc", "--noEmit", "--project", "src/web/pages"],
  lint: ["oxlint", "--type-aware", "--deny-warnings"],
  format: ["oxfmt", "--check"],
  "dead-code": ["knip"],
  "generated-code": ["node", "scripts/generate.ts", "--check"],
};

/** Types and lint are checked by Go programs, whose garbage collector would take a third of the time. */
export const CHECK = { level: "quick", limitMinutes: 20, reads: EVERYTHING, environment: { GOGC: "400" } } as const;

export const BENCHMARK = { level: "gate", limitMinutes: 60, reads: [...PROGRAM, "bench/**"], slots: Infinity } as const;

/** The peers with which benchmarks compare Blixard, and the programs that they run on it. */
export const BENCHMARK_NEEDS: Readonly<Record<string, readonly Need[]>> = {
  backups: ["restic"],
  suspend: ["libvirt"],
  "bad-release": SHOP,
  "group-growth": SHOP,
};
