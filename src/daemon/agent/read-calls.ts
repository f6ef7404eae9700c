/** Puts the reader of calls together, and follows which projects have turned it off. */
import { resolve } from "node:path";
import type { NodeObjects } from "#agent/node/node-objects.ts";
import { peerKind } from "#kinds/declared/network/network-members.ts";
import { unreadProjectKind } from "#kinds/declared/project.ts";
import type { PlaneWithTaps } from "#network/guest-taps.ts";
import { createClaimsSender } from "#peer/cluster-networks.ts";
import type { PeerConnections } from "#peer/peer-connections.ts";
import { type CallReader, createCallReader } from "#reader/call-reader.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

export interface CallParts {
  readonly networks: PlaneWithTaps;
  readonly objects: NodeObjects;
  readonly peers: PeerConnections;
}

const STOP_TIMEOUT_MS = 5_000;

/** Undefined: the node's guests are simulated, and have no traffic. */
export function readCalls(
  environment: StartEnvironment,
  { networks: { taps }, objects, peers }: CallParts,
  lifecycle: Lifecycle,
): CallReader | undefined {
  if (taps === undefined) return undefined;
  const { telemetry, clock, tasks } = environment;
  const sendTo = createClaimsSender(peers);
  /** Nothing is read until a server has said which projects refuse that. */
  let unread: ReadonlySet<string> | undefined;
  const isRead = (project: string): boolean => unread?.has(project) === false;
  const reader = createCallReader({
    ...environment,
    directory: resolve(environment.runDirectory, "calls"),
    metrics: telemetry.metrics,
    taps,
    isRead,
    inlets: telemetry.guests.calls,
    keeper: environment.history.calls,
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
  return reader;
}
