/** The part of backups that needs this node's disks. It is the same in every role. */
import type { Agent } from "#agent/agent.ts";
import { createNodeBackups } from "#agent/backup/node-backups.ts";
import type { NodeBackups } from "#agent/backups.ts";
import { withinRoots } from "#backup/within-roots.ts";
import { createArchive } from "#backup/worker-archive.ts";
import { backupRootsOf } from "../files/backup-roots.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import type { AgentParts } from "./start-agent.ts";

export function startNodeBackups(
  { config, identity, clock, telemetry }: StartEnvironment,
  { agent, runtime, images, link }: Pick<AgentParts, "runtime" | "images" | "link"> & { readonly agent: Agent },
  lifecycle: Lifecycle,
): NodeBackups {
  const backups = createNodeBackups({
    ...identity,
    archive: withinRoots(createArchive({ clock, tasks: telemetry.tasks }), backupRootsOf(config)),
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
