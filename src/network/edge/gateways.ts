/** The gateways of all networks of a node. Each has a directory in RUN_DIR/gateways/. */
import { hash } from "node:crypto";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { networkProgramUp } from "#gen/telemetry/metrics.ts";
import type { PrivateNetwork } from "#model/network/network.ts";
import type { UserIds } from "#process/jail/user-ids.ts";
import { removeProgram } from "#process/keeper/program-directory.ts";
import type { EgressGuard } from "../egress/egress-guard.ts";
import { resolvesOutside } from "../egress/keep-forwarder.ts";
import { createNetworkTools } from "../host/network-tools.ts";
import type { ProgramHost } from "../program-host.ts";
import { type Gateway, gatewayRoles, type GatewayState, keepGateway } from "./gateway.ts";

export interface GatewayRouter {
  readonly network: PrivateNetwork;
  readonly namespacePath: string;
  readonly namespaceId: string;
}

export interface Gateways {
  /** Takes over the programs of an earlier daemon. Idempotent. A network keeps its router until `detach` has ended. */
  attach(router: GatewayRouter): void;
  /** Ends the programs, also those of an earlier daemon. Idempotent. @throws errors of the file system */
  detach(networkId: string): Promise<void>;
  get(networkId: string): Pick<Gateway, "wake" | "problems"> | undefined;
  /** @param triesNames it resolves a name outside, which takes a few seconds if no name server answers */
  findProblems(networkId: string, triesNames: boolean): Promise<readonly string[]>;
  /** The programs go on. */
  release(): Promise<void>;
}

interface GatewaysOptions extends ProgramHost {
  readonly nodeId: string;
  readonly users: UserIds;
  readonly egressGuard: EgressGuard | undefined;
  stateOf(networkId: string): GatewayState | undefined;
}

const NO_NAMES =
  "Names outside the network do not resolve. Check that a name server in this host's /etc/resolv.conf answers.";

export function createGateways(options: GatewaysOptions): Gateways {
  const gateways = new Map<string, Gateway>();
  const toolsIn = createNetworkTools(options.tools);
  const dirOf = (networkId: string): string => join(options.runDir, "gateways", hash("sha256", networkId).slice(0, 12));
  /** All networks share one test. */
  let test: Promise<boolean> | undefined;
  const signals = options.metrics.observeGroup({
    name: "network_programs",
    metrics: [networkProgramUp],
    intervalMs: 5_000,
    timeoutMs: 10_000,
    async collect(observer) {
      for (const [id, gateway] of gateways) {
        const network = options.stateOf(id)?.network;
        if (network === undefined) continue;
        const ofNetwork = { "blixard.project.name": network.project, "blixard.network.name": network.name };
        for (const [role, problem] of gateway.problems()) {
          observer.observe(networkProgramUp, Number(problem === undefined), {
            ...ofNetwork,
            "blixard.network.program": role,
          });
        }
      }
    },
  });

  return {
    attach(router) {
      const { id } = router.network;
      const wanted = () => options.stateOf(id);
      gateways.getOrInsertComputed(id, () => keepGateway({ ...options, ...router, dir: dirOf(id), toolsIn, wanted }));
    },
    async detach(networkId) {
      const gateway = gateways.get(networkId);
      gateways.delete(networkId);
      await gateway?.remove();
      await Promise.all(gatewayRoles.map((role) => removeProgram(join(dirOf(networkId), role), 0)));
      rmSync(dirOf(networkId), { recursive: true, force: true });
    },
    get: (networkId) => gateways.get(networkId),
    async findProblems(networkId, triesNames) {
      const problems = gateways.get(networkId)?.problems();
      const texts = [...(problems?.values() ?? [])].filter((text) => text !== undefined);
      if (!triesNames || problems?.has("egress") !== true) return texts;
      test ??= resolvesOutside(options, options.egressGuard !== undefined).finally(() => (test = undefined));
      return (await test) ? texts : [...texts, NO_NAMES];
    },
    async release() {
      signals[Symbol.dispose]();
      await Promise.all(gateways.values().map((gateway) => gateway.release()));
    },
  };
}
