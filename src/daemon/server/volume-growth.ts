/** Connects the loop that lets volumes grow with the admission of objects, and with the other nodes. */
import { measureDisks } from "#api/handlers/disks/measure-disks.ts";
import type { ServerPorts } from "#api/ports.ts";
import { createGrowthReconciler, type GrowthPorts } from "#disks/leader/growth-reconciler.ts";
import type { StartEnvironment } from "../node-environment.ts";

/** The control loops start before the other parts of a server. Until `connect`, this one does nothing. */
export function createVolumeGrowth({ clock, logger }: StartEnvironment) {
  let ports: GrowthPorts | undefined;
  return {
    reconciler: createGrowthReconciler({ ports: () => ports, clock, logger }),
    connect(server: ServerPorts): void {
      ports = { objects: server.objects, measureDisks: (vmIds) => measureDisks(server, vmIds) };
    },
  };
}
