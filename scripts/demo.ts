/**
 * `npm run demo`: three nodes form a cluster and run a small service. One of them dies, the service keeps answering, and
 * its VM starts on another node. It runs the same commands as a user (`bin/blixard`), with configurations in a temporary
 * directory. The demo ends everything that it started: on Ctrl-C, or after the tour with `--once`.
 */
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { DemoNode } from "./demo/demo-node.ts";
import { createDemoMachines, type DemoMachines } from "./demo/machines.ts";
import { visit, visitDuring } from "./demo/visitor.ts";

/** These timeouts only end a demo that hangs. Slow machines need much longer than fast ones. */
const PATIENCE = "15m";
const PATIENCE_MS = 15 * 60_000;
const POLL_MS = 300;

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
  readonly status?: { readonly state?: string; readonly nodeId?: string; readonly stateTime?: string };
  readonly lastMove?: { readonly time: string };
}

const stopping = new AbortController();
const endsAfterTour = process.argv.includes("--once");
process.once("SIGINT", () => {
  stopping.abort();
  process.once("SIGINT", () => process.exit(130));
});
process.once("SIGTERM", () => stopping.abort());
process.exitCode = await demo();

async function demo(): Promise<number> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-demo-"));
  const nodes: DemoNode[] = [];
  await using resources = new AsyncDisposableStack();
  try {
    const machines = resources.use(await createDemoMachines());
    nodes.push(
      ...machines.machines.map(
        (machine, index) => new DemoNode({ name: `node-${index + 1}`, directory, machine, signal: stopping.signal }),
      ),
    );
    console.log(`Three nodes on this machine, with their data in ${directory}\n`);
    await tour(nodes, machines);
    if (!endsAfterTour) {
      console.log("\nCtrl-C ends all of it.");
      await once(stopping.signal, "abort");
    }
    return 0;
  } catch (error) {
    if (stopping.signal.aborted) return 130;
    console.error(`demo: ${error instanceof Error ? error.message : String(error)}`);
    return 1;
  } finally {
    // Otherwise, commands that wait for a node would never end.
    stopping.abort();
    await step("ending all nodes and their guests", () => Promise.all(nodes.map((node) => node.remove())));
    await rm(directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

async function tour(nodes: readonly DemoNode[], machines: DemoMachines): Promise<void> {
  const [first, ...others] = nodes;
  if (first === undefined) throw new TypeError("the demo has nodes");
  await formCluster(first, others);
  await step("blixard image import demo             (Debian kernel, busybox)", () =>
    first.blixard("image", "import", "demo"),
  );
  const { freeAddress } = machines;
  await createVms(first, freeAddress);
  await show(first, "vm", "list");
  const serviceUrl = freeAddress && (await openService(first, `${await machines.urlOf(freeAddress, 80)}/?db`));

  const { witness, lost } = await pickNodeToLose(nodes);
  const lose = () => loseNode(witness, lost);
  const [failover, visits] = serviceUrl === undefined ? [await lose()] : await visitDuring(serviceUrl, lose);
  await show(witness, "vm", "list");
  await show(witness, "vm", "trace", failover.vm, "--operation", "move");
  title("how long it took");
  console.log(failover.times.map(([seconds, what]) => `  ${seconds.toFixed(1).padStart(5)} s  ${what}`).join("\n"));
  if (visits !== undefined) {
    const slowest = `the slowest answer took ${(visits.slowestMs / 1000).toFixed(1)} s`;
    console.log(`\n  ${visits.failed} of ${visits.total} requests failed in this time; ${slowest}`);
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
  await step("waiting until the cluster can lose a node", () =>
    until(async () => {
      // The store may be busy for a moment while members join.
      const status = await first.blixard("cluster", "status").catch(() => "");
      for (const node of [first, ...others]) node.assertRunning();
      return /^Tolerates +the loss of 1 /m.test(status) || undefined;
    }),
  );
}

/** @param address of the service. Undefined: the nodes cannot have private networks */
async function createVms(node: DemoNode, address: string | undefined): Promise<void> {
  const network = address === undefined ? "" : " --network shop";
  const commands = [
    `vm create db --image demo${network} --label app=db`,
    `vm create web --image demo${network} --label app=web --count 2`,
  ];
  if (address === undefined) console.log("  Without root, the VMs have no private network and no service.");
  else {
    commands.unshift("network create shop");
    commands.push(
      "network allow shop --from app=web --to app=db --port 80",
      `service create web --network shop --select app=web --port 80 --check tcp --address ${address}`,
    );
  }
  for (const command of commands) {
    const more = command.startsWith("vm") ? ["--memory", "128MiB", "--boot-timeout", PATIENCE] : [];
    await step(`blixard ${command}`, () => node.blixard(...command.split(" "), ...more));
  }
  await step("waiting until their guests say that they are ready", () =>
    until(async () => (await listVms(node)).every(isRunning) || undefined),
  );
}

async function openService(node: DemoNode, url: string): Promise<string> {
  const answers = new Set<string>();
  await step("waiting until both web VMs have answered at the service's address", () =>
    until(async () => {
      const names = await visit(url);
      if (names.length > 0) answers.add(names.join(" answers, and has asked "));
      return answers.size === 2 || undefined;
    }),
  );
  title(`curl '${url}'`);
  console.log([...answers].toSorted().join("\n"));
  await show(node, "explain", "connection", "web-1", "db:80");
  return url;
}

function isRunning({ status }: Vm): boolean {
  return status?.state === "VM_STATE_RUNNING";
}

/** The service has only one db, so the node of a web VM dies. */
async function pickNodeToLose(nodes: readonly DemoNode[]): Promise<{ witness: DemoNode; lost: DemoNode }> {
  const vms = nodes[0] === undefined ? [] : await listVms(nodes[0]);
  const has = (node: DemoNode, prefix: string): boolean =>
    vms.some(({ name, status }) => name.startsWith(prefix) && status?.nodeId === node.name);
  const witness = nodes.find((node) => has(node, "db"));
  const lost = nodes.findLast((node) => node !== witness && has(node, "web"));
  if (witness === undefined || lost === undefined) throw new Error("all VMs run on one node");
  return { witness, lost };
}

interface Failover {
  readonly vm: string;
  readonly times: readonly (readonly [seconds: number, what: string])[];
}

async function loseNode(witness: DemoNode, lost: DemoNode): Promise<Failover> {
  const before = (await listVms(witness)).filter(({ status }) => status?.nodeId === lost.name);
  console.log("");
  const killedAt = Date.now();
  const what = `a power failure: unplug ${lost.name}, and kill -9 everything that it runs`;
  const [, processCount] = await step(what, () => Promise.all([lost.machine.unplug(), lost.kill()]));
  const after = await step("waiting until its VMs run elsewhere", () =>
    until(async () => {
      const vms = (await listVms(witness)).filter(({ name }) => before.some((vm) => vm.name === name));
      const areBack = vms.every(
        ({ status, lastMove }) => lastMove !== undefined && status?.state === "VM_STATE_RUNNING",
      );
      return areBack ? vms : undefined;
    }),
  );
  const secondsUntil = (time = ""): number => (Date.parse(time) - killedAt) / 1000;
  return {
    vm: after[0]?.name ?? "",
    times: [
      [0, `${lost.name} is killed, all of its ${processCount} processes`],
      ...after.flatMap(({ name, status, lastMove }): Failover["times"] => [
        [secondsUntil(lastMove?.time), `its lease has ended; ${name} is placed on ${status?.nodeId ?? ""}`],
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
  const lines = (await (await fetch(url, { signal: stopping.signal })).text()).split("\n");
  const shown = shownMetrics.flatMap((start) => lines.find((line) => line.startsWith(start)) ?? []);
  console.log(shown.slice(0, METRIC_LINES).join("\n"));
}

async function show(node: DemoNode, ...args: string[]): Promise<void> {
  const output = await node.blixard(...args);
  title(`blixard ${args.join(" ")}`);
  process.stdout.write(output);
}

async function until<T>(look: () => Promise<T | undefined>): Promise<T> {
  const start = performance.now();
  for (;;) {
    const found = await look();
    if (found !== undefined) return found;
    if (performance.now() - start > PATIENCE_MS) throw new Error(`it has not happened within ${PATIENCE}`);
    await delay(POLL_MS, undefined, { signal: stopping.signal });
  }
}

async function step<T>(what: string, fn: () => Promise<T>): Promise<T> {
  const start = performance.now();
  process.stdout.write(`· ${what} …`);
  try {
    const result = await fn();
    process.stdout.write(` ${((performance.now() - start) / 1000).toFixed(1)} s\n`);
    return result;
  } catch (error) {
    process.stdout.write("\n");
    throw error;
  }
}

function title(text: string): void {
  console.log(`\n── ${text}`);
}
