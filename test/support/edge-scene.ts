/** A network scene whose nodes also run the programs of their networks. A node's run directory is also its /etc. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { join } from "node:path";
import type { CheckResult } from "#model/network/network.ts";
import { ownProgramDirOf } from "#network/programs/own-program.ts";
import { proxyDirOf } from "#network/proxy/proxy-status.ts";
import type { ProcessIdentity } from "#process/identity.ts";
import { findServing } from "#process/keeper/program-directory.ts";
import { type LabEdge, startLabEdge } from "./lab-edge.ts";
import { createNetworkScene, type NetworkScene, type SceneNode } from "./network-scene.ts";

export interface EdgeScene extends NetworkScene {
  /** Of daemons that start from now on. */
  codeVersion: string;
  /** All that nodes have reported, in order. */
  readonly checks: readonly { readonly vmId: string; readonly results: readonly CheckResult[] }[];
  node(number: number): SceneNode;
  /** Sum of the series that have an attribute with this value, or of all. */
  count(node: SceneNode, metric: Parameters<LabEdge["series"]>[0], value?: string): Promise<number>;
}

export async function createEdgeScene(nodeCount: number): Promise<EdgeScene> {
  const edges = new Map<string, LabEdge>();
  const checks: EdgeScene["checks"][number][] = [];
  const own = { codeVersion: "1", checks };
  const scene = await createNetworkScene(nodeCount, {}, (machinePath, { nodeId, runDir }) => {
    const edge = startLabEdge(machinePath, { nodeId, runDir, etcDir: runDir, codeVersion: own.codeVersion });
    edge.onChecks((vmId, results) => checks.push({ vmId, results }));
    edges.set(nodeId, edge);
    return edge;
  });
  return Object.assign(own, scene, {
    node: (number: number) => scene.nodes[number - 1] ?? assert.fail(),
    async count(node: SceneNode, metric: Parameters<LabEdge["series"]>[0], wanted?: string) {
      const series = (await edges.get(node.id)?.series(metric)) ?? [];
      return series.reduce(
        (sum, { attributes, value }) =>
          sum + (wanted === undefined || Object.values(attributes).includes(wanted) ? value : 0),
        0,
      );
    },
  });
}

/** The processes that serve the guests of a node's networks. */
export function gatewayProgramsOf({ runDir }: SceneNode, role: "names" | "egress"): ProcessIdentity[] {
  return globSync(join(runDir, "gateways", "*", role)).flatMap((dir) => findServing(dir)?.identity ?? []);
}

export function ownProgramOf({ runDir }: SceneNode, role: "floating" | "udp"): ProcessIdentity | undefined {
  return findServing(ownProgramDirOf(runDir, role))?.identity;
}

/** The process of the proxy that accepts clients. */
export function proxyOf({ runDir }: SceneNode): ProcessIdentity | undefined {
  return findServing(join(proxyDirOf(runDir), "haproxy", "processes"))?.identity;
}
