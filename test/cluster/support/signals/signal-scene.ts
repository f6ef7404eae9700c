/**
 * Three nodes with real guests, which export to receivers in the test.
 *
 *   node-1   gets the commands, and has a small limit of series
 *   node-2   has a small disk for VMs
 *   node-3   seems to be a container in a cloud, prepares guests, and is lost in the end
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFile, mkdir, writeFile } from "node:fs/promises";
import { connect, Server, type Socket } from "node:net";
import { join } from "node:path";
import type { TestContext } from "node:test";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import type { OtlpReceiver } from "#test/support/otlp-receiver.ts";
import type { MachineNetwork } from "../machine-network.ts";
import { type ClusterMachine, type TestCluster, withCluster } from "../test-cluster.ts";
import { EXPORT_INTERVAL_MS, type SignalWatch } from "./signal-watch.ts";

export interface SignalScene {
  readonly cluster: TestCluster;
  readonly watch: SignalWatch;
  readonly receiverOf: (machine: ClusterMachine) => OtlpReceiver;
  /** Runs a command, which must succeed. @param line words without spaces; `more` may have them */
  readonly blixard: (line: string, ...more: readonly string[]) => Promise<unknown>;
  /** Runs a shell script in the guest of `db`, and resolves with its output. @param words become `$0`, `$1`, … */
  readonly inDb: (script: string, ...words: readonly string[]) => Promise<string>;
  /** Waits until the VM meets the condition. */
  readonly vmWhen: (name: string, what: string, condition: (vm: Vm) => boolean) => Promise<Vm>;
}

/** It causes signals, and waits until they have arrived. */
export type SignalStep = (scene: SignalScene) => Promise<void>;

const SCRAPE_TOKEN = "a-token-for-scrapers";
/** Headers of a scraper that the nodes accept. */
export const SCRAPER = {
  authorization: `Bearer ${SCRAPE_TOKEN}`,
  accept: "application/openmetrics-text; version=1.0.0",
};
export const SMALL_DISK_BYTES = 128 * 2 ** 20;
const OTLP_PORT = 4317;

const CONFIGURATION = `
[node.reserved]
disk = "0B"
[observability.tracing]
otlp_endpoint = "http://127.0.0.1:${OTLP_PORT}"
batch.schedule_delay = "500ms"
[observability.metrics]
export_interval = "${EXPORT_INTERVAL_MS}ms"
[observability.metrics.http_server]
bearer_token = "${SCRAPE_TOKEN}"
[observability.context]
baggage_allowed = ["tenant"]
baggage_attributes = ["tenant"]
[observability.spool]
limit = "1MiB"
[acme]
agree_to_terms = true
directory_url = "https://127.0.0.1:1/directory"
`;

export async function withSignalScene(
  context: TestContext,
  watch: SignalWatch,
  work: (scene: SignalScene) => Promise<void>,
): Promise<void> {
  using forwarders = new DisposableStack();
  const receivers = new Map<ClusterMachine, OtlpReceiver>();

  async function prepare(machine: ClusterMachine, network: MachineNetwork): Promise<void> {
    const receiver = await watch.addReceiver();
    receivers.set(machine, receiver);
    forwarders.use(await forwardOtlp(network.prefix(machine.number), receiver));
    await appendFile(machine.node.configFile, CONFIGURATION);
    await [limitSeries, shrinkDisk, moveToCloud][machine.number - 1]?.(machine, network);
  }

  await withCluster(context, { nodes: 3, driver: "qemu", prepare }, (cluster) => {
    const caller = cluster.machine(1);
    return work({
      cluster,
      watch,
      receiverOf: (machine) => receivers.get(machine) ?? assert.fail(`${machine.id} has no receiver`),
      blixard: (line, ...more) => caller.node.json([...line.split(" "), ...more]),
      async inDb(script, ...words) {
        const command = ["vm", "exec", "db", "--", "sh", "-c", script, ...words];
        const { exitCode, stdout, stderr } = await caller.node.cli(command);
        assert.equal(exitCode, 0, `${script}: ${stdout}${stderr}`);
        return stdout;
      },
      vmWhen: (name, what, condition) => caller.waitForVm(`${name} ${what}`, (vm) => vm.name === name && condition(vm)),
    });
  });
}

function limitSeries({ node }: ClusterMachine): Promise<void> {
  return appendFile(node.configFile, '[observability.metrics.cardinality_limits]\n"rpc.server.call.duration" = 10\n');
}

async function shrinkDisk({ node, number }: ClusterMachine, network: MachineNetwork): Promise<void> {
  const directory = join(node.dataDirectory, "vms");
  await mkdir(directory);
  await network.run(number, "mount", "-t", "tmpfs", "-o", `size=${SMALL_DISK_BYTES},mode=700`, "vms", directory);
}

/** Gives the machine the files by which a node recognizes a container of Docker, and an instance of EC2. */
async function moveToCloud({ node, number }: ClusterMachine, network: MachineNetwork): Promise<void> {
  await appendFile(node.configFile, "[runtime]\nwarm_start = true\n");
  const container = join(node.directory, "containers", "c".repeat(64));
  await mkdir(container, { recursive: true });
  await writeFile(join(container, "hosts"), "127.0.0.1 localhost\n");
  await network.run(number, "mount", "--bind", join(container, "hosts"), "/etc/hosts");
  const firmware = join(node.directory, "class", "dmi", "id");
  await mkdir(firmware, { recursive: true });
  await writeFile(join(firmware, "sys_vendor"), "Amazon EC2\n");
  await writeFile(join(firmware, "product_name"), "m7i.large\n");
  await network.run(number, "mount", "--bind", join(node.directory, "class"), "/sys/class");
}

/** A process on the machine opens the OTLP port there, and hands it to the test, which forwards its connections. */
export async function forwardOtlp(
  prefix: readonly string[],
  receiver: Pick<OtlpReceiver, "grpcEndpoint">,
  ownPort = OTLP_PORT,
): Promise<Disposable> {
  const script = `const server = net.createServer().listen(${ownPort}, "127.0.0.1", () =>
    process.send("", server, () => process.exit()))`;
  const [program, ...args] = [...prefix, process.execPath, "-e", script];
  const opener = spawn(program, args, { stdio: ["ignore", "inherit", "inherit", "ipc"] });
  const [, server]: unknown[] = await Promise.race([once(opener, "message"), once(opener, "close")]);
  assert.ok(server instanceof Server, "the OTLP port is open");
  const { hostname, port } = new URL(receiver.grpcEndpoint);
  server.on("connection", (near: Socket) => {
    const far = connect(Number(port), hostname);
    near.on("error", () => far.destroy()).pipe(far);
    far.on("error", () => near.destroy()).pipe(near);
  });
  return { [Symbol.dispose]: () => void server.close() };
}
