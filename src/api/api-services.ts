/**
 * The list of Blixard's own services. A server answers all their methods. An agent answers those that are about itself,
 * and forwards the others to a server.
 */
import type { DescService } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import { NodeBackupService } from "#gen/api/blixard/node/v1/backup_pb.ts";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { NodeGuestService } from "#gen/api/blixard/node/v1/guest_pb.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { NodeNetworkService } from "#gen/api/blixard/node/v1/network_pb.ts";
import { NodeUsageService } from "#gen/api/blixard/node/v1/usage_pb.ts";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ConnectionService } from "#gen/api/blixard/v1/connection_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { GuestService } from "#gen/api/blixard/v1/guest_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { forwardCalls, type ForwardCallsOptions } from "#peer/forward-calls.ts";
import { nameCaller } from "./call/forwarded-caller.ts";
import { type AccessHandlerOptions, createAccessHandler } from "./handlers/access-handler.ts";
import { type ApplyHandlerOptions, createApplyHandler } from "./handlers/apply-handler.ts";
import { type BackupHandlerOptions, createBackupHandler } from "./handlers/backup/backup-handler.ts";
import { createNodeBackupHandler, type NodeBackupHandlerOptions } from "./handlers/backup/node-backup-handler.ts";
import { createClusterHandler, type ClusterHandlerOptions } from "./handlers/cluster-handler.ts";
import {
  type ConnectionHandlerOptions,
  createConnectionHandler,
  createNodeNetworkHandler,
  type NodeNetworkHandlerOptions,
} from "./handlers/connection-handler.ts";
import { type ControlPlaneHandlerOptions, createControlPlaneHandler } from "./handlers/control-plane-handler.ts";
import { createExplainHandler } from "./handlers/explain-handler.ts";
import {
  createGuestHandler,
  createNodeGuestHandler,
  type GuestHandlerOptions,
  type NodeGuestHandlerOptions,
} from "./handlers/guest/guest-handler.ts";
import { createImageHandler, type ImageHandlerOptions } from "./handlers/image-handler.ts";
import { createMachineHandler, type MachineHandlerOptions } from "./handlers/machine-handler.ts";
import { createMembershipHandler, type MembershipHandlerOptions } from "./handlers/membership-handler.ts";
import { createNodeHandler, type NodeHandlerOptions } from "./handlers/node-handler.ts";
import { createObjectHandler, type ObjectHandlerOptions } from "./handlers/object-handler.ts";
import {
  createNodeTelemetryHandler,
  createTelemetryHandler,
  type NodeTelemetryHandlerOptions,
  type TelemetryHandlerOptions,
} from "./handlers/telemetry-handler.ts";
import { createTemplateHandler, type TemplateHandlerOptions } from "./handlers/template-handler.ts";
import { createNodeUsageHandler, createUsageHandler, type NodeUsageHandlerOptions } from "./handlers/usage-handler.ts";
import { createVmHandler, type VmHandlerOptions } from "./handlers/vm-handler.ts";
import type { ServedService } from "./routes.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { createTrashHandler, type TrashHandlerOptions } from "./handlers/disks/trash-handler.ts";

/** Every node needs these options for the methods that are about itself. */
export type LocalServicesOptions = MachineHandlerOptions &
  NodeTelemetryHandlerOptions &
  NodeNetworkHandlerOptions &
  NodeGuestHandlerOptions &
  NodeUsageHandlerOptions &
  NodeBackupHandlerOptions;

export type ApiServicesOptions = LocalServicesOptions &
  VmHandlerOptions &
  GuestHandlerOptions &
  ImageHandlerOptions &
  TemplateHandlerOptions &
  ClusterHandlerOptions &
  TelemetryHandlerOptions &
  TrashHandlerOptions &
  ConnectionHandlerOptions &
  ObjectHandlerOptions &
  BackupHandlerOptions &
  ApplyHandlerOptions &
  AccessHandlerOptions &
  MembershipHandlerOptions &
  NodeHandlerOptions &
  ControlPlaneHandlerOptions;

export type AgentServicesOptions = LocalServicesOptions & Pick<ForwardCallsOptions, "peers" | "servers">;

interface ApiService<S extends DescService = DescService> {
  readonly descriptor: S;
  readonly onServer: (options: ApiServicesOptions) => ServiceImpl<S>;
  /** The methods that an agent answers itself. */
  readonly onAgent: (options: AgentServicesOptions) => Partial<ServiceImpl<S>>;
}

function service<S extends DescService>(
  descriptor: S,
  onServer: ApiService<S>["onServer"],
  onAgent: ApiService<S>["onAgent"] = () => ({}),
): ApiService {
  return { descriptor, onServer, onAgent };
}

export const apiServices: readonly ApiService[] = [
  service(VmService, createVmHandler),
  service(GuestService, createGuestHandler),
  service(UsageService, createUsageHandler),
  service(ImageService, createImageHandler),
  service(TemplateService, createTemplateHandler),
  ...allKinds.map((kind) => service(kind.service, (options) => createObjectHandler(kind, options))),
  service(BackupService, createBackupHandler),
  service(ApplyService, createApplyHandler),
  service(NodeService, createNodeHandler),
  service(ExplainService, createExplainHandler),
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
  service(NodeNetworkService, createNodeNetworkHandler, createNodeNetworkHandler),
  service(NodeBackupService, createNodeBackupHandler, createNodeBackupHandler),
  service(TelemetryService, createTelemetryHandler, createNodeTelemetryHandler),
];

/** The services of a server. */
export function createApiServices(options: ApiServicesOptions): readonly ServedService[] {
  return apiServices.map(({ descriptor, onServer }) => ({ descriptor, implementation: onServer(options) }));
}

export function createAgentServices(options: AgentServicesOptions): readonly ServedService[] {
  return apiServices.map(({ descriptor, onAgent }) => {
    const own = onAgent(options);
    const implementation = { ...forwardCalls(descriptor, { ...options, headersOf: nameCaller }), ...own };
    const forwarded = new Set(Object.keys(implementation).filter((name) => !(name in own)));
    return { descriptor, implementation, forwarded };
  });
}
