/** The part of backups that needs this node's disks. It is the same in every role. */
import type { Agent } from "#agent/agent.ts";
import { createNodeBackups } from "#agent/backup/node-backups.ts";
import type { NodeBackups } from "#agent/backups.ts";
import { deliveredAddresses } from "#agent/node/node-networks.ts";
import type { NodeObjects } from "#agent/node/node-objects.ts";
import { withCluster } from "#backup/with-cluster.ts";
import { nodeAddressesKind } from "#kinds/network-members.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import type { AgentParts } from "./start-agent.ts";

export function startNodeBackups(
  { identity, clock, telemetry }: StartEnvironment,
  parts: AgentParts & { readonly agent: Agent; readonly objects: NodeObjects },
  lifecycle: Lifecycle,
): NodeBackups {
  const { agent, runtime, images, archive, link, objects } = parts;
  const addresses = () => (objects.list(nodeAddressesKind).size === 0 ? undefined : deliveredAddresses(objects));
  const backups = createNodeBackups({
    ...identity,
    archive: withCluster(archive, addresses),
    runtime,
    images,
    resolveImage: (name) => link.controlPlane.resolveImage(name),
    findVm: (vmId) => agent.vms.find((vm) => vm.vmId === vmId),
    clock,
    tasks: telemetry.tasks,
    telemetry,
  });
  lifecycle.started({ name: "backups", stop: () => backups.stop(), stopTimeoutMs: 5_000 });
  return backups;
}
