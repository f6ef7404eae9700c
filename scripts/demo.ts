/**
 * `npm run demo`: three nodes form a cluster and run a small service. A trace explains a slow page, and a bad version
 * goes back by itself. Then a node dies, the service keeps answering, and its VM starts on another node. The demo runs the same commands as a user
 * (`bin/blixard`), with configurations in a temporary directory. It ends everything that it started: on Ctrl-C, or after
 * the tour with `--once`. With `--shell`, the cluster stays empty, and the user gets a shell on its first node.
 */
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { parseArgs } from "node:util";
import { DemoNode } from "./demo/demo-node.ts";
import { ANSWER_LIMIT_MS, BOOT_TIMEOUT, STEP_LIMIT_MS } from "./demo/limits.ts";
import { createDemoMachines, type DemoMachines } from "./demo/machines.ts";
import { runShell } from "./demo/shell.ts";
import { runStep } from "./demo/steps.ts";
import { requireNoFailure, visit, visitDuring } from "./demo/visitor.ts";

const SLOW_STEP_MS = 30_000;
/** The node starts a VM again that has failed, and on a busy machine this may help. */
const TOLERATED_RESTARTS = 2;
/** The lines of `vm get` that say why a VM is in its state, with the lines that continue them. */
const REASON_LINES = /^(?:State|Why|Error|Warning|Node|Checks|Exit details) .*\n(?: .*\n)*/gm;
/** The waterfall has this note below the request that db has answered. */
const SLOW_CODE = /\bdb +GET .*\n.* in its own code/;
const POLL_MS = 300;
/** The database, and two members of the group. */
const VM_COUNT = 3;
/** This is longer than the lease of a node. */
const QUORUM_LOSS_MS = 20_000;

/** The most interesting metrics come first. The others replace those without a value. */
const shownMetrics = [
  'blixard_vm_count{blixard_vm_state="running"}',
  "blixard_vm_memory_limit_bytes",
  'blixard_peer_count{blixard_peer_state="connected"}',
  "blixard_raft_quorum_margin",
  "blixard_raft_term",
  'blixard_raft_log_index{blixard_raft_index_type="applied"}',
  "blixard_node_heartbeat_age_seconds",
  "blixard_node_memory_allocated_bytes",
  "blixard_grpc_server_call_duration_seconds_count",
  "blixard_raft_wal_fsync_duration_seconds_count",
  "blixard_image_count",
] as const;
const METRIC_LINES = 8;

interface Vm {
  readonly name: string;
  readonly status?: {
    readonly state?: string;
    readonly nodeId?: string;
    readonly stateTime?: string;
    readonly startTime?: string;
    readonly restarts?: number;
    readonly checks?: readonly { readonly passing?: boolean }[];
  };
}

interface Group {
  readonly assigned: {
    readonly versions: readonly {
      readonly number: number;
      readonly release?: { readonly state?: string; readonly message?: string };
    }[];
  };
}

interface NetworkCheck {
  readonly nodes?: readonly { readonly nodeId: string; readonly floatingAddresses?: readonly string[] }[];
}

/** Ends all work of the demo. Its reason is `INTERRUPTED`, or says which node has died. */
const stopping = new AbortController();
const INTERRUPTED = new Error("interrupted");
const nodes: DemoNode[] = [];
const { values: options } = parseArgs({ options: { once: { type: "boolean" }, shell: { type: "boolean" } } });
process.once("SIGINT", () => {
  stopping.abort(INTERRUPTED);
  process.once("SIGINT", () => process.exit(130));
});
process.once("SIGTERM", () => stopping.abort(INTERRUPTED));
process.exitCode = await demo();

async function demo(): Promise<number> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-demo-"));
  await using resources = new AsyncDisposableStack();
  let hasShell = false;
  try {
    const machines = resources.use(await createDemoMachines());
    // In the shell, the user may kill a node to see what happens.
    const onDeath = (error: Error) => (hasShell ? console.error(error.message) : stopping.abort(error));
    const shared = { directory, signal: stopping.signal, onDeath };
    for (const machine of machines.machines) {
      nodes.push(new DemoNode({ ...shared, name: `node-${nodes.length + 1}`, machine }));
    }
    console.log(`Three nodes on this machine, with their data in ${directory}\n`);
    const [first, ...others] = nodes;
    if (first === undefined) throw new TypeError("the demo has nodes");
    await formCluster(first, others);
    hasShell = options.shell === true;
    if (hasShell) return await runShell(first, stopping.signal);
    await tour(first, machines);
    if (options.once === true) return 0;
    console.log("\nCtrl-C ends all of it.");
    if (!stopping.signal.aborted) await once(stopping.signal, "abort");
    if (stopping.signal.reason === INTERRUPTED) return 0;
    throw stopping.signal.reason;
  } catch (error) {
    const reason: unknown = stopping.signal.reason ?? error;
    if (reason === INTERRUPTED) return 130;
    if (!stopping.signal.aborted) process.stderr.write(await explainVms());
    console.error(`demo: ${reason instanceof Error ? reason.message : String(reason)}`);
    return 1;
  } finally {
    // Otherwise, commands that wait for a node would never end.
    stopping.abort();
    const removeAll = () => Promise.all(nodes.map((node) => node.remove()));
    await step("ending all nodes and their guests", removeAll, new AbortController().signal);
    await rm(directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

async function tour(first: DemoNode, machines: DemoMachines): Promise<void> {
  await step("blixard image import demo             (Debian kernel, busybox)", () =>
    first.blixard("image", "import", "demo"),
  );
  const { freeAddress } = machines;
  await createVms(first, freeAddress);
  await show(first, "vm", "list");
  const serviceUrl = freeAddress && (await openService(first, `${await machines.urlOf(freeAddress, 80)}/?db`));
  if (serviceUrl !== undefined) {
    await explainSlowPage(first, serviceUrl.replace("?db", "?slow=db"));
    await releaseBadVersion(first, serviceUrl);
  }
  await loseQuorum(first, serviceUrl);

  const { witness, lost, hasAddress } = await pickNodeToLose(first, freeAddress);
  const lose = () => loseNode(witness, lost);
  const [failover, visits] = serviceUrl === undefined ? [await lose()] : await visitDuring(serviceUrl, lose);
  await show(witness, "vm", "list");
  await show(witness, "vm", "trace", failover.vm);
  await show(witness, "explain", "group", "web");
  title("how long it took");
  console.log(failover.times.map(([seconds, what]) => `  ${seconds.toFixed(1).padStart(5)} s  ${what}`).join("\n"));
  if (visits !== undefined) {
    const slowest = `the slowest answer took ${(visits.slowestMs / 1000).toFixed(1)} s`;
    console.log(`\n  ${visits.failed} of ${visits.total} requests failed in this time; ${slowest}`);
    if (hasAddress)
      console.log(`  ${lost.name} also had the route's address, so no proxy was left to repeat its requests`);
    else requireNoFailure(visits, `when ${lost.name} died`);
  }
  const metricsUrl = `${await machines.urlOf(witness.machine.host, witness.machine.metricsPort)}/metrics`;
  await showMetrics(metricsUrl);
  title("where to look");
  if (serviceUrl !== undefined) console.log(`  service  ${serviceUrl}`);
  console.log(`  CLI      bin/blixard vm list --data-dir ${witness.dataDirectory}`);
  console.log(`  console  bin/blixard ui --data-dir ${witness.dataDirectory}`);
  console.log(`  metrics  ${metricsUrl}`);
}

async function formCluster(first: DemoNode, others: readonly DemoNode[]): Promise<void> {
  await step(`blixard node run                      (${first.name})`, () => first.start());
  const tokens = await step("blixard cluster token create --role node", () =>
    Promise.all(others.map(() => first.blixard("cluster", "token", "create", "--role", "node"))),
  );
  await step(`blixard node run --join TOKEN         (${others.map(({ name }) => name).join(", ")})`, () =>
    Promise.all(others.map((node, index) => node.start("--join", tokens[index]?.trim() ?? ""))),
  );
  await waitForSpareNode(first);
}

async function waitForSpareNode(node: DemoNode): Promise<void> {
  await step("waiting until the cluster can lose a node", () =>
    until(async () => {
      // The store may be busy for a moment while members join.
      const status = await node.blixard("cluster", "status").catch(() => "");
      return /^Tolerates +the loss of 1 /m.test(status) || undefined;
    }),
  );
}

/** @param address of the service. Undefined: the nodes cannot have private networks */
async function createVms(node: DemoNode, address: string | undefined): Promise<void> {
  const network = address === undefined ? "" : " --network shop";
  const commands = [
    `vm create db --image demo${network} --label app=db`,
    `group create web --image demo${network} --count 2`,
  ];
  if (address !== undefined) {
    commands.unshift("network create shop");
    commands.push(
      "network allow shop --from group=web --to app=db --port 80",
      "service create web --network shop --select group=web --port 80 --check tcp",
      `route create shop --host localhost --service web --sampling 100% --address ${address}`,
    );
  }
  for (const command of commands) {
    const more = command.includes("--image") ? ["--memory", "128MiB", "--boot-timeout", BOOT_TIMEOUT] : [];
    await step(`blixard ${command}`, () => node.blixard(...command.split(" "), ...more));
  }
  await step("waiting until their guests say that they are ready", () =>
    until(async () => {
      const vms = await listVms(node);
      return (areRunning(vms) && vms.length === VM_COUNT) || undefined;
    }),
  );
}

async function openService(node: DemoNode, url: string): Promise<string> {
  const answers = new Set<string>();
  await step("waiting until both web VMs have answered at the route's address", () =>
    until(async () => {
      const names = await visit(url);
      if (names.length > 0) answers.add(names.join(" answers, and has asked "));
      return answers.size === 2 || undefined;
    }),
  );
  title(`curl '${url}'`);
  console.log([...answers].toSorted().join("\n"));
  const web = (await listVms(node)).find(({ name }) => name.startsWith("web"));
  await show(node, "explain", "connection", web?.name ?? "", "db:80");
  return url;
}

/** The demo image has no database that could hold a lock, so this page is slow in the code of the VM that it calls. */
async function explainSlowPage(node: DemoNode, url: string): Promise<void> {
  console.log("");
  await step(`curl '${url}'   (a slow page without any tracing)`, () => visit(url));
  const traceId = await step("waiting until the nodes have put its trace together, from the traffic alone", () =>
    until(async () => {
      const list = await node.blixard("trace", "list", "--route", "shop", "--slower-than", "2s", "--limit", "1");
      const [found] = /\b[0-9a-f]{32}\b/.exec(list) ?? [];
      const isComplete = found !== undefined && SLOW_CODE.test(await node.blixard("trace", "get", found));
      return isComplete ? found : undefined;
    }),
  );
  await show(node, "trace", "get", traceId);
}

async function releaseBadVersion(node: DemoNode, url: string): Promise<void> {
  console.log("");
  async function waitForEnd(version: number, state: string): Promise<void> {
    const ended = await until(async () => {
      const { items } = await node.call<{ readonly items: readonly Group[] }>("GroupService/ListGroups");
      const release = items[0]?.assigned.versions.find(({ number }) => number === version)?.release;
      return /SUCCEEDED|FAILED/.test(release?.state ?? "") ? release : undefined;
    });
    if (ended.state !== state) throw new Error(`release ${version} has ended with ${ended.state}: ${ended.message}`);
    await until(async () => (await listVms(node)).length === VM_COUNT || undefined);
  }
  await step("waiting until the first version counts as good", () => waitForEnd(1, "RELEASE_STATE_SUCCEEDED"));
  const update = "group update web --cmdline blixard.workload=errors";
  await step(`blixard ${update}   (it passes its check, and fails half of the requests)`, () =>
    node.blixard(...update.split(" ")),
  );
  const [, visits] = await visitDuring(url, () =>
    step("waiting until the cluster has compared both versions", () => waitForEnd(2, "RELEASE_STATE_FAILED")),
  );
  await show(node, "group", "history", "web", "2");
  await show(node, "group", "trace", "web", "2", "--failed");
  console.log(`\n  ${visits.failed} of ${visits.total} requests failed during the release`);
}

async function loseQuorum(node: DemoNode, url: string | undefined): Promise<void> {
  console.log("");
  const others = nodes.filter((other) => other !== node);
  const readStarts = async () => (await listVms(node)).map(({ status }) => status?.startTime);
  const before = await readStarts();
  const names = others.map(({ name }) => name).join(" and ");
  async function lose(): Promise<void> {
    await step(`a lost quorum: stop the store on ${names} for ${QUORUM_LOSS_MS / 1000} s`, async () => {
      await Promise.all(others.map((other) => other.signalStore("SIGSTOP")));
      await delay(QUORUM_LOSS_MS, undefined, { signal: stopping.signal });
      await Promise.all(others.map((other) => other.signalStore("SIGCONT")));
    });
    await waitForSpareNode(node);
  }
  const [, visits] = url === undefined ? [await lose()] : await visitDuring(url, lose);
  const restartCount = (await readStarts()).filter((time) => !before.includes(time)).length;
  const requests = visits === undefined ? "" : `, and ${visits.failed} of ${visits.total} requests failed`;
  console.log(`\n  without a quorum, ${restartCount} of ${VM_COUNT} guests were restarted${requests}`);
  if (visits !== undefined) requireNoFailure(visits, "without a quorum");
}

/** @throws Error if one of them keeps failing */
function areRunning(vms: readonly Vm[]): boolean {
  const failed = vms.find(
    ({ status }) => status?.state === "VM_STATE_FAILED" && (status.restarts ?? 0) >= TOLERATED_RESTARTS,
  );
  if (failed !== undefined) throw new Error(`${failed.name} does not start; the reason is above`);
  return vms.every(({ status }) => status?.state === "VM_STATE_RUNNING");
}

/** What `vm get` says about each VM that does not run, or that fails a health check. */
async function explainVms(): Promise<string> {
  const node = nodes.find(({ isReady }) => isReady);
  if (node === undefined) return "";
  try {
    const waiting = (await listVms(node)).filter(
      ({ status }) => status?.state !== "VM_STATE_RUNNING" || status.checks?.some(({ passing }) => passing !== true),
    );
    const explain = async ({ name }: Vm): Promise<string> => {
      const reasons = (await node.blixard("vm", "get", name)).match(REASON_LINES) ?? [];
      return `── blixard vm get ${name}\n${reasons.join("")}`;
    };
    return (await Promise.all(waiting.map(explain))).join("");
  } catch (error) {
    return `${node.name} cannot describe its VMs: ${error instanceof Error ? error.message : String(error)}\n`;
  }
}

/**
 * The service has only one db, so the node of a web VM dies. If possible, it is not the one with the route's address: the
 * clients of that node lose their connections, and must repeat their requests themselves.
 */
async function pickNodeToLose(first: DemoNode, address: string | undefined) {
  const vms = await listVms(first);
  const holderId =
    address &&
    (await step("looking for the node that has the route's address", () => until(() => findHolder(first, address))));
  const has = (node: DemoNode, prefix: string): boolean =>
    vms.some(({ name, status }) => name.startsWith(prefix) && status?.nodeId === node.name);
  const witness = nodes.find((node) => has(node, "db"));
  const candidates = nodes.filter((node) => node !== witness && has(node, "web"));
  const lost = candidates.findLast(({ name }) => name !== holderId) ?? candidates[0];
  if (witness === undefined || lost === undefined) throw new Error("all VMs run on one node");
  return { witness, lost, hasAddress: lost.name === holderId };
}

async function findHolder(node: DemoNode, address: string): Promise<string | undefined> {
  const check = await node.call<NetworkCheck>("ConnectionService/InspectNetwork", { name: "shop" });
  return check.nodes?.find(({ floatingAddresses = [] }) => floatingAddresses.includes(address))?.nodeId;
}

interface Failover {
  readonly vm: string;
  readonly times: readonly (readonly [seconds: number, what: string])[];
}

async function loseNode(witness: DemoNode, lost: DemoNode): Promise<Failover> {
  const before = new Set((await listVms(witness)).map(({ name }) => name));
  console.log("");
  const killedAt = Date.now();
  const what = `a power failure: unplug ${lost.name}, and kill -9 everything that it runs`;
  const [, processCount] = await step(what, () => Promise.all([lost.machine.unplug(), lost.kill()]));
  const after = await step("waiting until a new member runs elsewhere", () =>
    until(async () => {
      const vms = (await listVms(witness)).filter(({ status }) => status?.nodeId !== lost.name);
      return areRunning(vms) && vms.length === VM_COUNT ? vms.filter(({ name }) => !before.has(name)) : undefined;
    }),
  );
  const secondsUntil = (time = ""): number => (Date.parse(time) - killedAt) / 1000;
  return {
    vm: after[0]?.name ?? "",
    times: [
      [0, `${lost.name} is killed, all of its ${processCount} processes`],
      ...after.flatMap(({ name, status }): Failover["times"] => [
        [secondsUntil(status?.startTime), `QEMU runs for the new member ${name} on ${status?.nodeId ?? ""}`],
        [secondsUntil(status?.stateTime), `the guest of ${name} says that it is ready`],
      ]),
    ],
  };
}

async function listVms(node: DemoNode): Promise<readonly Vm[]> {
  const { vms = [] } = await node.call<{ readonly vms?: readonly Vm[] }>("VmService/ListVms");
  return vms;
}

async function showMetrics(url: string): Promise<void> {
  title(`curl ${url}`);
  const signal = AbortSignal.any([stopping.signal, AbortSignal.timeout(ANSWER_LIMIT_MS)]);
  const lines = (await (await fetch(url, { signal })).text()).split("\n");
  const shown = shownMetrics.flatMap((start) => lines.find((line) => line.startsWith(start)) ?? []);
  console.log(shown.slice(0, METRIC_LINES).join("\n"));
}

async function show(node: DemoNode, ...args: string[]): Promise<void> {
  const output = await node.blixard(...args);
  title(`blixard ${args.join(" ")}`);
  process.stdout.write(output);
}

/** The step that calls it has the limit. */
async function until<T>(look: () => Promise<T | undefined>): Promise<T> {
  for (;;) {
    const found = await look();
    if (found !== undefined) return found;
    await delay(POLL_MS, undefined, { signal: stopping.signal });
  }
}

function step<T>(what: string, work: () => Promise<T>, signal = stopping.signal): Promise<T> {
  const write = (text: string): void => void process.stdout.write(text);
  return runStep(what, work, { write, explain: explainVms, signal, slowMs: SLOW_STEP_MS, limitMs: STEP_LIMIT_MS });
}

function title(text: string): void {
  console.log(`\n── ${text}`);
}
