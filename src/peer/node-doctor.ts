/** The doctors check the machine on which they run: this asks another node for their results. */
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import type { TelemetryCheck } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { Node } from "#model/cluster/node.ts";
import { translateRpcErrors } from "#wire/rpc-error.ts";
import type { PeerConnections } from "./peer-connections.ts";

export interface NodeDiagnosis {
  readonly hostChecks: TelemetryCheck[];
  readonly telemetryChecks: TelemetryCheck[];
}

/** The node gives up after two minutes. */
const TIMEOUT_MS = 150_000;

/** @throws BlixardError NODE_UNREACHABLE; errors of the node */
export async function diagnosePeer(peers: PeerConnections, node: Node, signal: AbortSignal): Promise<NodeDiagnosis> {
  if (!node.alive || node.apiAddress === undefined) {
    throw new BlixardError(
      "NODE_UNREACHABLE",
      `${node.id} ${node.alive ? "has no address for other nodes" : "does not respond"}`,
      {
        hint: "Run `blixard node doctor` on its machine. The command needs no running node.",
      },
    );
  }
  const client = peers.client(MachineService, node.apiAddress);
  const { hostChecks, telemetryChecks } = await translateRpcErrors(() =>
    client.diagnose({}, { signal, timeoutMs: TIMEOUT_MS }),
  );
  return { hostChecks, telemetryChecks };
}
