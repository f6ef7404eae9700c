/** Creates the API's services for the node's present role. `start-api.ts` puts the listeners in front of it. */
import { reportHealth } from "#agent/node/member-health.ts";
import { createAgentServices } from "#api/api-services.ts";
import type { ClusterNews } from "#api/call/call-interceptor.ts";
import type { NodePorts } from "#api/ports.ts";
import type { ServedService } from "#api/routes.ts";
import { GetCardinalityResponseSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { ImageStore } from "#image/image-store.ts";
import { projectDirectoryOf } from "#store/cache/project-directory.ts";
import type { Doctor } from "#telemetry/doctor/doctor.ts";
import { mapModel } from "#wire/mapping.ts";
import { checkSelf } from "./agent/check-self.ts";
import type { LocalNode, ServerLink } from "./cluster/server-link.ts";
import type { StartEnvironment } from "./node-environment.ts";
import { diagnosisToMessage } from "./telemetry/diagnosis-message.ts";
import { createCardinalityReader } from "./telemetry/telemetry-inspection.ts";

export interface ServiceParts extends LocalNode {
  readonly link: ServerLink;
  readonly images: ImageStore;
}

export function createNodeServices(
  environment: StartEnvironment,
  { link, images, agent, ...node }: ServiceParts,
): readonly ServedService[] {
  const { nodeId, clock, telemetry, history, isDiskFull } = environment;
  const cardinality = createCardinalityReader(telemetry, () => agent.vms.length);
  const local: NodePorts = {
    nodeId,
    localMachines: agent,
    guests: agent,
    usage: agent.usage,
    memberCounts: telemetry.guests.members,
    localPlane: node.networks,
    readMemberHealth: (vmIds) => reportHealth(agent.vms, vmIds),
    callReader: node.callReader,
    localBackups: node.backups,
    peerRights: node.peerRights,
    examine: link.examine,
    images,
    diagnose: node.diagnose,
    checkSelf: (signal) => checkSelf(environment, { ...node, agent }, signal),
    isDiskFull,
    clock,
    tasks: telemetry.tasks,
    traces: { ...history.traces, ingest: telemetry.recorder.ingest },
    calls: history.calls,
    logLevel: telemetry,
    ...inspectTelemetry(node.doctor, cardinality),
  };
  if (link.server !== undefined) return link.server.services(local, node.ownAddress);
  return createAgentServices({ ...local, peers: link.toServers, servers: link.servers });
}

export function readClusterNews(
  { config, nodeId, isDiskFull }: Pick<StartEnvironment, "config" | "nodeId" | "isDiskFull">,
  { link, ownAddress }: Pick<ServiceParts, "link" | "ownAddress">,
): ClusterNews {
  const hasMember = (): boolean => link.server !== undefined && config.store.endpoints === undefined;
  return {
    fullServerId: () => (hasMember() && isDiskFull() ? nodeId : undefined),
    outdatedSinceMs: (graceMs) => link.server?.outdatedSinceMs(graceMs),
    serverAddresses: () => [
      ...link.publicServers(),
      ...(link.server === undefined ? [] : [ownAddress()]),
      ...link.otherServers(),
    ],
    refusedKeys: () => link.server?.view().authorities.removedServers.flatMap((each) => each.keyFingerprints) ?? [],
    projects: () => link.server && projectDirectoryOf(link.server.view()),
  };
}

export type CardinalityReader = ReturnType<typeof createCardinalityReader>;

const cardinalityToMessage = mapModel<ReturnType<CardinalityReader["read"]>>().oneWayTo(GetCardinalityResponseSchema);

export function inspectTelemetry(doctor: Doctor, cardinality: CardinalityReader) {
  return {
    async *diagnoseTelemetry(timeoutMs, signal) {
      for await (const event of doctor.diagnose({ timeoutMs, signal })) yield diagnosisToMessage(event);
    },
    readCardinality: (request) => cardinalityToMessage(cardinality.read(request)),
  } satisfies Partial<NodePorts>;
}
