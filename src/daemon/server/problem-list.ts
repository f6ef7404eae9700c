/** Connects the loop that keeps the list of problems with the other nodes. */
import { checkNodes } from "#api/handlers/problems/check-nodes.ts";
import { readEvidence } from "#api/handlers/problems/read-evidence.ts";
import type { ServerPorts } from "#api/ports.ts";
import type { ProblemPorts } from "#control/problems/node-questions.ts";
import { createProblemReconciler } from "#control/problems/problem-reconciler.ts";
import type { StartEnvironment } from "../node-environment.ts";
import type { NodeStore } from "./start-store.ts";

/** The control loops start before the other parts of a server. Until `connect`, this one asks no node. */
export function createProblemList(environment: StartEnvironment, { store, cache }: Pick<NodeStore, "store" | "cache">) {
  let ports: ProblemPorts | undefined;
  return {
    reconciler: createProblemReconciler({ ...environment, store, lastOutage: cache.lastOutage, ports: () => ports }),
    connect(server: ServerPorts): void {
      ports = {
        checkNodes: (signal) => checkNodes(server, signal),
        readEvidence: (project, query, signal) => readEvidence(server, project, query, signal),
      };
    },
  };
}
