/**
 * The list of Blixard's own services. A server answers all their methods. An agent answers those that are about itself,
 * and forwards the others to a server.
 */
import type { DescService } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import { NodeBackupService } from "#gen/api/blixard/node/v1/backup_pb.ts";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { NodeGuestService } from "#gen/api/blixard/node/v1/guest_pb.ts";
import { NodeLogService } from "#gen/api/blixard/node/v1/log_pb.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { NodeNetworkService } from "#gen/api/blixard/node/v1/network_pb.ts";
import { NodeProblemService } from "#gen/api/blixard/node/v1/problem_pb.ts";
import { NodeUsageService } from "#gen/api/blixard/node/v1/usage_pb.ts";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ConnectionService } from "#gen/api/blixard/v1/connection_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { forwardCalls, type ForwardCallsOptions } from "#peer/forward-calls.ts";
import { nameCaller } from "./call/forwarded-caller.ts";
import { createAccessHandler } from "./handlers/access-handler.ts";
import { createApplyHandler } from "./handlers/apply-handler.ts";
import { createBackupHandler } from "./handlers/backup/backup-handler.ts";
import { createNodeBackupHandler } from "./handlers/backup/node-backup-handler.ts";
import { createClusterHandler } from "./handlers/cluster-handler.ts";
import { createConnectionHandler, createNodeNetworkHandler } from "./handlers/connection-handler.ts";
import { createControlPlaneHandler } from "./handlers/control-plane-handler.ts";
import { createExplainHandler } from "./handlers/explain-handler.ts";
import { createGroupHandler } from "./handlers/group/group-handler.ts";
import { createGuestHandler, createNodeGuestHandler } from "./handlers/guest/guest-handler.ts";
import { createImageHandler } from "./handlers/image-handler.ts";
import { createLogHandler, createNodeLogHandler } from "./handlers/log/log-handler.ts";
import { createJobHandler } from "./handlers/job/job-handler.ts";
import { createMachineHandler } from "./handlers/machine-handler.ts";
import { createMembershipHandler } from "./handlers/membership-handler.ts";
import { createNodeHandler } from "./handlers/node-handler.ts";
import { createCertificateHandler } from "./handlers/certificate-handler.ts";
import { createNotifierHandler } from "./handlers/notifier-handler.ts";
import { createObjectHandler } from "./handlers/object-handler.ts";
import { createNodeProblemHandler } from "./handlers/problems/check-nodes.ts";
import { createProblemHandler } from "./handlers/problems/problem-handler.ts";
import { createNodeTelemetryHandler, createTelemetryHandler } from "./handlers/telemetry-handler.ts";
import { createTemplateHandler } from "./handlers/template-handler.ts";
import { createNodeUsageHandler, createUsageHandler } from "./handlers/usage-handler.ts";
import { createVmHandler } from "./handlers/vm-handler.ts";
import type { ServedService } from "./routes.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { createTrashHandler } from "./handlers/disks/trash-handler.ts";
import type { NodePorts, ServerPorts } from "./ports.ts";

type AgentPorts = NodePorts & Pick<ForwardCallsOptions, "peers" | "servers">;

interface ApiService<S extends DescService = DescService> {
  readonly descriptor: S;
  readonly onServer: (ports: ServerPorts) => ServiceImpl<S>;
  /** The methods that an agent answers itself. */
  readonly onAgent: (ports: AgentPorts) => Partial<ServiceImpl<S>>;
}

function service<S extends DescService>(
  descriptor: S,
  onServer: ApiService<S>["onServer"],
  onAgent: ApiService<S>["onAgent"] = () => ({}),
): ApiService {
  return { descriptor, onServer, onAgent };
}

/** The methods that a kind has besides those of all kinds. */
const ownMethods: Readonly<Record<string, (ports: ServerPorts) => object>> = {
  certificate: createCertificateHandler,
  group: createGroupHandler,
  job: createJobHandler,
  notifier: createNotifierHandler,
};

export const apiServices: readonly ApiService[] = [
  service(VmService, createVmHandler),
  service(GuestService, createGuestHandler),
  service(UsageService, createUsageHandler),
  service(LogService, createLogHandler),
  service(ImageService, createImageHandler),
  service(TemplateService, createTemplateHandler),
  ...allKinds.map((kind) =>
    service(kind.service, (ports) => ({ ...createObjectHandler(kind, ports), ...ownMethods[kind.name]?.(ports) })),
  ),
  service(BackupService, createBackupHandler),
  service(ApplyService, createApplyHandler),
  service(NodeService, createNodeHandler),
  service(ExplainService, createExplainHandler),
  service(ProblemService, createProblemHandler),
  service(ConnectionService, createConnectionHandler),
  service(TrashService, createTrashHandler),
  service(ClusterService, createClusterHandler),
  service(AccessService, createAccessHandler),
  service(MembershipService, createMembershipHandler, ({ servers }) => ({
    listServers: () => ({ servers: [...servers.all] }),
  })),
  service(ControlPlaneService, createControlPlaneHandler),
  service(MachineService, createMachineHandler, createMachineHandler),
  service(NodeGuestService, createNodeGuestHandler, createNodeGuestHandler),
  service(NodeUsageService, createNodeUsageHandler, createNodeUsageHandler),
  service(NodeProblemService, createNodeProblemHandler, createNodeProblemHandler),
  service(NodeLogService, createNodeLogHandler, createNodeLogHandler),
  service(NodeNetworkService, createNodeNetworkHandler, createNodeNetworkHandler),
  service(NodeBackupService, createNodeBackupHandler, createNodeBackupHandler),
  service(TelemetryService, createTelemetryHandler, createNodeTelemetryHandler),
];

/** The services of a server. */
export function createApiServices(ports: ServerPorts): readonly ServedService[] {
  return apiServices.map(({ descriptor, onServer }) => ({ descriptor, implementation: onServer(ports) }));
}

export function createAgentServices(ports: AgentPorts): readonly ServedService[] {
  return apiServices.map(({ descriptor, onAgent }) => {
    const own = onAgent(ports);
    const implementation = { ...forwardCalls(descriptor, { ...ports, headersOf: nameCaller }), ...own };
    const forwarded = new Set(Object.keys(implementation).filter((name) => !(name in own)));
    return { descriptor, implementation, forwarded };
  });
}
