/** Generates `deploy/grafana/dashboards/*.json`. */
import type { GeneratedFiles } from "../generate/output.ts";
import { callsDashboard } from "./calls.ts";
import { consensusDashboard } from "./consensus.ts";
import { buildDashboard } from "./dashboard.ts";
import { edgeDashboard } from "./edge.ts";
import { fleetDashboard } from "./fleet.ts";
import { networksDashboard } from "./networks.ts";
import { nodeDashboard } from "./node.ts";
import { peersDashboard } from "./peers.ts";
import { rpcDashboard } from "./rpc.ts";
import { telemetryDashboard } from "./telemetry.ts";
import { vmDashboard } from "./vm.ts";

export const dashboardsFolder = "deploy/grafana/dashboards";

export function generateDashboards(): GeneratedFiles {
  const specs = [
    fleetDashboard(),
    nodeDashboard(),
    vmDashboard(),
    consensusDashboard(),
    rpcDashboard(),
    peersDashboard(),
    networksDashboard(),
    edgeDashboard(),
    callsDashboard(),
    telemetryDashboard(),
  ];
  return new Map(
    specs.map((spec) => [
      `${dashboardsFolder}/${spec.uid}.json`,
      `${JSON.stringify(buildDashboard(spec), undefined, 2)}\n`,
    ]),
  );
}
