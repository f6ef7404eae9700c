/**
 * Everything that can happen to a node with real guests, to check its signals: images, every operation on a VM, every
 * kind of failure, a store that hangs and ends, a collector that refuses data, a daemon that crashes or is
 * killed, and a killed guardian. It waits until the receiver has the expected signals, and ends by stopping
 * the node.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type AddressInfo } from "node:net";
import { GUARDIAN_DIED, MEMBER_ENDED } from "./daemon-watch.ts";
import { importDemoImage } from "./demo-image.ts";
import type { OtlpReceiver } from "./otlp-receiver.ts";
import { crash, plantBug, THROW } from "./planted-bug.ts";
import { type CliResult, pidsMentioning, type TestNode } from "./test-node.ts";
import { waitFor } from "./wait-for.ts";

/** Enables everything that is disabled by default. */
export const fullConfiguration = `
[node]
id = "node-1"
bind = "127.0.0.1:0"
[observability.metrics]
runtime_metrics = true
[observability.context]
baggage_allowed = ["tenant"]
baggage_attributes = ["tenant"]
[observability.metrics.http_server]
enabled = true
bind = "127.0.0.1:0"
`;

/** Environment of a pod in a cloud, with a bug that ends the daemon on request. */
export const fullEnvironment = {
  ...plantBug(THROW),
  OTEL_RESOURCE_ATTRIBUTES: "deployment.environment.name=test",
  KUBERNETES_SERVICE_HOST: "127.0.0.1",
  K8S_CLUSTER_NAME: "cluster",
  K8S_NAMESPACE_NAME: "default",
  K8S_NODE_NAME: "rack-4",
  K8S_POD_NAME: "blixard-0",
  K8S_POD_UID: "275ecb36-5aa8-4c2a-9c47-d8bb681b9aff",
  K8S_CONTAINER_NAME: "blixard",
  K8S_DEPLOYMENT_NAME: "blixard",
  WEBSITE_SITE_NAME: "web",
  WEBSITE_RESOURCE_GROUP: "group",
  WEBSITE_OWNER_NAME: "1234+group-westeuropewebspace",
  REGION_NAME: "westeurope",
};

interface VmJson {
  readonly id: string;
  readonly status: { readonly state: string; readonly restarts?: number };
}

/** @param receiver gets the node's telemetry. Returns a metrics page that was scraped meanwhile. */
export async function liveFully(node: TestNode, receiver: OtlpReceiver): Promise<{ readonly page: string }> {
  return new FullLife(node, receiver).run();
}

class FullLife {
  readonly #node: TestNode;
  readonly #receiver: OtlpReceiver;
  #page = "";

  constructor(node: TestNode, receiver: OtlpReceiver) {
    this.#node = node;
    this.#receiver = receiver;
  }

  async run(): Promise<{ readonly page: string }> {
    await importDemoImage(this.#node);
    await this.#useOneVm();
    await this.#failInEveryWay();
    await this.#askByTcp();
    await this.#askAboutTelemetry();
    await this.#loseTheStore();
    await this.#loseTheCollector();
    await this.#crashDaemon();
    await this.#loseDaemonAndGuardian();
    for (const name of ["one", "giant", "late", "panics", "taken", "hiccup"])
      await this.#cli(`vm delete ${name} --force --wait`);
    await this.#cli("image delete demo");
    const points = this.#receiver.points.length;
    await this.#receiver.waitFor(({ points: now }) => now.length > points);
    await this.#node.endDaemon("SIGTERM");
    return { page: this.#page };
  }

  async #useOneVm(): Promise<void> {
    await this.#cli("vm create one --image demo --publish 0:80 --disk name=data,size=16MiB --wait");
    await this.#cli("vm exec one -- true");
    for (const verb of ["pause", "resume", "suspend", "resume", "stop"]) await this.#cli(`vm ${verb} one --wait`);
    await this.#cli("vm snapshot create one refused");
    // Nobody waits for the first of the two boots, which would be slow without KVM.
    await this.#cli("vm start one");
    await this.#cli("vm restart one --force --wait");
    await this.#cli("project create shop --max-vms 1 --max-vcpus 1 --max-memory 1GiB --max-disk 1GiB");
    await this.#cli("node cordon node-1");
    await this.#cli("node uncordon node-1");
    // A guest that crashes is started again by its policy.
    const { id } = await this.#get("one");
    for (const pid of await pidsOf(/qemu-system/, id)) process.kill(pid, "SIGKILL");
    await waitFor("the restart by policy", async () => ((await this.#get("one")).status.restarts ?? 0) > 0);
    await this.#isRunning();
  }

  /** Not enough resources, no image, no VM; a guest that is never ready, one that panics, a port in use. */
  async #failInEveryWay(): Promise<void> {
    await using taken = createServer().listen(0, "127.0.0.1");
    await once(taken, "listening");
    const { port } = taken.address() as AddressInfo;
    await this.#cli("vm create giant --image demo --memory 900GiB");
    await this.#cli("vm create none --image nothing");
    await this.#cli("vm get nobody");
    const common = "--image demo --restart never";
    await Promise.all([
      this.#cli(`vm create late ${common} --boot-timeout 2s --cmdline blixard.workload=silent --wait`),
      this.#cli(`vm create panics ${common} --cmdline blixard.workload=crash --wait`),
      this.#cli(`vm create taken ${common} --publish 127.0.0.1:${port}:80`),
    ]);
    await waitFor("the panic", () => this.#saw("blixard.vm.panics"));
  }

  async #askByTcp(): Promise<void> {
    const { api, metrics, tokenFile = "" } = await this.#node.endpoints();
    const token = (await readFile(tokenFile, "utf8")).trim();
    const call = async (method: string, authorization: string): Promise<void> => {
      const headers = { "content-type": "application/json", authorization, baggage: "tenant=a,secret=b" };
      await (await fetch(`http://${api.tcp}/${method}`, { method: "POST", body: "{}", headers })).text();
    };
    await call("blixard.v1.VmService/ListVms", `Bearer ${token}`);
    await call("blixard.v1.VmService/ListVms", "Bearer wrong");
    await call("no.Such/Method", `Bearer ${token}`);
    await (await fetch(metrics)).text();
    this.#page = await (
      await fetch(metrics, { headers: { accept: "application/openmetrics-text; version=1.0.0" } })
    ).text();
  }

  async #askAboutTelemetry(): Promise<void> {
    await this.#cli("telemetry doctor");
    await this.#cli("telemetry cardinality");
    await this.#cli("telemetry trace --vm one --for 1m");
    await this.#cli("telemetry log-level debug");
    await this.#cli("telemetry log-level info");
  }

  /** The consensus member hangs, and then ends and comes back. */
  async #loseTheStore(): Promise<void> {
    const [etcd] = await pidsOf(/etcd$/, this.#node.dataDirectory);
    assert.ok(etcd !== undefined);
    process.kill(etcd, "SIGSTOP");
    try {
      await this.#cli("vm create hiccup --image demo --stopped");
      await waitFor("a heartbeat to be missed", () => this.#saw("blixard.node.heartbeat.missed"));
    } finally {
      process.kill(etcd, "SIGCONT");
    }
    this.#node.watch.expectError(MEMBER_ENDED);
    process.kill(etcd, "SIGKILL");
    await waitFor("the store to be back", async () => (await this.#cli("vm list")).exitCode === 0);
    await waitFor("the end of the member to be told", () => this.#sawEvent("blixard.store.member_exited"));
  }

  async #loseTheCollector(): Promise<void> {
    this.#receiver.misbehave({ kind: "refuse" });
    const refused = this.#receiver.requests.length;
    await waitFor("exports to fail", () => this.#receiver.requests.length > refused + 3);
    this.#receiver.misbehave(undefined);
    await waitFor("the gap to be told", () => this.#sawEvent("blixard.telemetry.gap"));
  }

  async #crashDaemon(): Promise<void> {
    await crash(this.#node);
    await this.#node.startDaemon();
    for (const name of ["blixard.node.crashed", "blixard.node.crash_found"])
      await waitFor(`the event ${name}`, () => this.#sawEvent(name));
  }

  /** The daemon is killed and adopts its guests; the guardian is killed and takes its guests with it. */
  async #loseDaemonAndGuardian(): Promise<void> {
    await this.#node.endDaemon("SIGKILL");
    await this.#node.startDaemon();
    await this.#isRunning();
    const [guardian] = await pidsOf(/guardian(\.js|\/main\.ts)$/, this.#node.dataDirectory);
    assert.ok(guardian !== undefined, "there is a guardian");
    this.#node.watch.expectError(GUARDIAN_DIED);
    process.kill(guardian, "SIGKILL");
    await waitFor("the end of the guardian", () => this.#sawEvent("blixard.guardian.exited"));
  }

  /** @param line a command line whose words contain no spaces */
  #cli(line: string): Promise<CliResult> {
    return this.#node.cli(line.split(" "));
  }

  async #get(name: string): Promise<VmJson> {
    return (await this.#node.json<{ vm: VmJson }>(["vm", "get", name])).vm;
  }

  async #isRunning(): Promise<void> {
    await waitFor("the guest to run", async () => (await this.#get("one")).status.state === "VM_STATE_RUNNING");
  }

  #saw(metric: string): boolean {
    return this.#receiver.points.some(({ name }) => name === metric);
  }

  #sawEvent(name: string): boolean {
    return this.#receiver.logs.some(({ eventName }) => eventName === name);
  }
}

/** @param program name of the program, or of the script that Node.js runs */
export async function pidsOf(program: RegExp, mention: string): Promise<number[]> {
  const found: number[] = [];
  for (const pid of await pidsMentioning(mention)) {
    const [executable = "", ...rest] = (await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "")).split("\0");
    const script = rest.find((word) => !word.startsWith("-")) ?? "";
    if (program.test(executable) || (executable.endsWith("/node") && program.test(script))) found.push(pid);
  }
  return found;
}
