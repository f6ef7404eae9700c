/** Puts the reader of calls together with what asks the databases and what judges releases, and follows which projects have turned it off. */
import { resolve } from "node:path";
import type { Agent } from "#agent/agent.ts";
import { createDatabases, type Databases } from "#agent/database/databases.ts";
import type { NodeObjects } from "#agent/node/node-objects.ts";
import { peerKind } from "#kinds/declared/network/network-members.ts";
import { unreadProjectKind } from "#kinds/declared/project.ts";
import { provenOffsetMs } from "#model/cluster/node-link.ts";
import type { PlaneWithTaps } from "#network/guest-taps.ts";
import { createClaimsSender } from "#peer/cluster-networks.ts";
import { type CallReader, createCallReader } from "#reader/call-reader.ts";
import { countTraffic } from "#telemetry/guest/group/count-traffic.ts";
import type { ServerLink } from "../cluster/server-link.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

export interface CallParts {
  readonly networks: PlaneWithTaps;
  readonly objects: NodeObjects;
  readonly agent: Pick<Agent, "vms">;
  readonly link: Pick<ServerLink, "peers" | "mesh">;
}

const STOP_TIMEOUT_MS = 5_000;

/** Both are absent if the node's guests are simulated, and have no traffic. */
export function readCalls(
  environment: StartEnvironment,
  { networks: { taps }, objects, agent, link }: CallParts,
  lifecycle: Lifecycle,
): { readonly callReader?: CallReader; readonly databases?: Databases } {
  if (taps === undefined) return {};
  const { telemetry, clock, tasks } = environment;
  const sendTo = createClaimsSender(link.peers);
  /** Nothing is read until a server has said which projects refuse that. */
  let unread: ReadonlySet<string> | undefined;
  const isRead = (project: string): boolean => unread?.has(project) === false;
  const databases = createDatabases({
    findVm: (vmId) => agent.vms.find((vm) => vm.vmId === vmId),
    isRead,
    partyAt: (vmId, address) => reader.partyAt(vmId, address),
    recordSpan: (vmId, span) => telemetry.guests.calls.inletOf(vmId)?.recordSpan(span),
    clock,
    telemetry,
  });
  lifecycle.started("questions to databases", () => databases[Symbol.dispose]());
  const reader: CallReader = createCallReader({
    ...environment,
    directory: resolve(environment.runDirectory, "calls"),
    metrics: telemetry.metrics,
    taps,
    isRead,
    inlets: telemetry.guests.calls,
    keeper: environment.history.calls,
    onCalls: ({ vmId, observed }) => countTraffic(telemetry.guests.members, vmId, observed),
    onDatabase: (notice) => tasks.run({ name: "guest_database" }, () => databases.follow(notice)),
    onSlowCall(call) {
      const toCaller = link.mesh.links.find(({ nodeId }) => nodeId === call.callerNodeId);
      const clockOffsetMs = toCaller === undefined ? 0 : provenOffsetMs(toCaller);
      tasks.run({ name: "guest_database" }, () => databases.explain({ ...call, clockOffsetMs }));
    },
    async sendClaims(nodeId, claims) {
      const { apiAddress = "" } = objects.list(peerKind).get(nodeId) ?? {};
      if (apiAddress !== "") await sendTo(apiAddress, claims);
    },
  });
  lifecycle.started("reader of calls", () => reader.stop(), STOP_TIMEOUT_MS);
  const following = tasks.repeat({ name: "calls", subject: "projects", clock }, async (signal) => {
    for await (const changes of objects.subscribe(signal)) {
      if (unread !== undefined && !changes.some(({ kind }) => kind === unreadProjectKind.name)) continue;
      unread = new Set(
        objects
          .list(unreadProjectKind)
          .values()
          .map(({ name }) => name),
      );
      reader.update();
    }
    return "done";
  });
  lifecycle.start("projects without calls", following);
  return { callReader: reader, databases };
}
