/**
 * The nodes of the stack. Each is a service in the stack's network, configured as in docs/how-to/integrations.md, with real
 * guests. Several of them form one cluster. Tests use the node that runs a VM, or any node.
 */
import { fromJson, type JsonValue } from "@bufbuild/protobuf";
import { readFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { type GetTraceResponse, GetTraceResponseSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { type CliResult, pidsMentioning, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { StackNetwork } from "./stack-network.ts";

/** Starts a command each time, which needs some time itself. */
const POLL_MS = 250;

export interface ClusterNode {
  /** Its name in the network, and its ID in the cluster. */
  readonly name: string;
  readonly node: TestNode;
}

export interface VmView {
  readonly id: string;
  readonly name: string;
  readonly status: { readonly state: string; readonly nodeId?: string; readonly restarts?: number };
}

export interface ClusterOptions {
  /** Host names, one for each node. */
  readonly names: readonly string[];
  readonly toml: string;
}

export class Cluster implements AsyncDisposable {
  readonly nodes: readonly ClusterNode[];

  private constructor(nodes: readonly ClusterNode[]) {
    this.nodes = nodes;
  }

  static async start(network: StackNetwork, { names, toml }: ClusterOptions): Promise<Cluster> {
    const nodes: ClusterNode[] = [];
    const cluster = new Cluster(nodes);
    try {
      for (const name of names) {
        const address = `${await network.add(name)}:7001`;
        const node = await TestNode.prepare({
          toml,
          environment: {
            BLIXARD_NODE__ID: name,
            ...(names.length === 1 ? {} : { BLIXARD_NODE__BIND: address }),
            BLIXARD_OBSERVABILITY__METRICS__HTTP_SERVER__ADVERTISE: `${name}:9090`,
            BLIXARD_OBSERVABILITY__LOGGING__FORMAT: "json",
          },
          prefix: await network.enter(name),
        });
        nodes.push({ name, node });
        await node.startDaemon(name === names[0] ? [] : ["--join", await cluster.any.invite()]);
      }
      if (names.length > 2) await cluster.waitForTolerance(1);
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  /** Any node that responds. */
  get any(): TestNode {
    const [first] = this.nodes;
    if (first === undefined) throw new Error("the cluster has no nodes");
    return first.node;
  }

  /** Runs a command line whose words contain no spaces. @throws if it fails */
  async run(line: string, environment: Record<string, string> = {}): Promise<CliResult> {
    const result = await this.try(line, environment);
    if (result.exitCode !== 0)
      throw new Error(`blixard ${line}: exit ${result.exitCode}\n${result.stderr}${result.stdout}`);
    return result;
  }

  /** The same, but a failure is not an error. */
  try(line: string, environment: Record<string, string> = {}): Promise<CliResult> {
    return this.any.cli(line.split(" "), { environment });
  }

  /** Waits until so many servers may fail. */
  async waitForTolerance(losses: number): Promise<void> {
    const tolerates = async (): Promise<boolean> => {
      const status = await this.any.json<{ toleratedLosses?: number }>(["cluster", "status"]);
      return (status.toleratedLosses ?? 0) >= losses;
    };
    await waitFor(`the cluster to tolerate the loss of ${losses}`, tolerates);
  }

  async vm(name: string): Promise<VmView> {
    return (await this.any.json<{ vm: VmView }>(["vm", "get", name])).vm;
  }

  /** The node that runs a VM. */
  async nodeOf(name: string): Promise<ClusterNode> {
    const { status } = await this.vm(name);
    const found = this.nodes.find((node) => node.name === status.nodeId) ?? this.nodes[0];
    if (found === undefined) throw new Error(`nobody runs ${name}`);
    return found;
  }

  /** @param what for the error message after the timeout */
  async waitForVm(name: string, what: string, condition: (vm: VmView) => boolean): Promise<VmView> {
    let seen: VmView | undefined;
    const poll = async (): Promise<VmView | undefined> => {
      if (seen !== undefined) await delay(POLL_MS);
      seen = await this.vm(name);
      return condition(seen) ? seen : undefined;
    };
    return waitFor(`${name} to be ${what}`, poll).catch((error: unknown) => {
      throw new Error(`the last that was seen: ${JSON.stringify(seen?.status)}`, { cause: error });
    });
  }

  /** What `blixard vm trace` shows. */
  async trace(vm: string, operation = "create"): Promise<GetTraceResponse> {
    const json = await this.any.json<JsonValue>(["vm", "trace", vm, "--operation", operation]);
    return fromJson(GetTraceResponseSchema, json);
  }

  /** A guest that crashes: its QEMU is killed from outside. */
  async crash(name: string): Promise<void> {
    const { id } = await this.vm(name);
    for (const pid of await pidsMentioning(id)) {
      const [program = ""] = (await readFile(`/proc/${pid}/cmdline`, "utf8").catch(() => "")).split("\0");
      if (program.includes("qemu-system")) process.kill(pid, "SIGKILL");
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map(({ node }) => node[Symbol.asyncDispose]()));
  }
}
