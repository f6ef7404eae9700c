/** Creates Blixard's own services from the ports of the composition root. */
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { OrphanService } from "#gen/api/blixard/v1/orphan_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import type { WatchCache } from "#store/cache/watch-cache.ts";
import { type AccessHandlerOptions, createAccessHandler } from "./handlers/access-handler.ts";
import { createClusterHandler, type ClusterHandlerOptions } from "./handlers/cluster-handler.ts";
import { type ControlPlaneHandlerOptions, createControlPlaneHandler } from "./handlers/control-plane-handler.ts";
import { createExplainHandler } from "./handlers/explain-handler.ts";
import { createImageHandler, type ImageHandlerOptions } from "./handlers/image-handler.ts";
import { createMachineHandler, type MachineHandlerOptions } from "./handlers/machine-handler.ts";
import { createMembershipHandler, type MembershipHandlerOptions } from "./handlers/membership-handler.ts";
import { createNodeHandler, type NodeHandlerOptions } from "./handlers/node-handler.ts";
import { createOrphanHandler, type OrphanHandlerOptions } from "./handlers/orphan-handler.ts";
import { createTelemetryHandler, type TelemetryHandlerOptions } from "./handlers/telemetry-handler.ts";
import { createTemplateHandler, type TemplateHandlerOptions } from "./handlers/template-handler.ts";
import { createVmHandler, type VmHandlerOptions } from "./handlers/vm-handler.ts";
import { serve, type ServedService } from "./routes.ts";

export interface ApiServicesOptions
  extends
    VmHandlerOptions,
    Omit<ImageHandlerOptions, "manifests">,
    Omit<TemplateHandlerOptions, "manifests">,
    ClusterHandlerOptions,
    TelemetryHandlerOptions,
    OrphanHandlerOptions,
    Omit<AccessHandlerOptions, "cache">,
    Omit<MembershipHandlerOptions, "cache">,
    Pick<NodeHandlerOptions, "nodeAdmission" | "nodeLinks" | "maximumVmsPerNode">,
    ControlPlaneHandlerOptions {
  readonly manifests: ImageHandlerOptions["manifests"] & TemplateHandlerOptions["manifests"];
  readonly nodeId: string;
  /** Guests on this node. `machines` finds those on all nodes. */
  readonly localMachines: MachineHandlerOptions["machines"];
  /** Of this node alone; `leaderLoops` has those of the leader. */
  readonly controlLoops: MachineHandlerOptions["controlLoops"];
  readonly cache: Pick<WatchCache, "snapshot" | "subscribe" | "waitForRevision">;
}

export function createApiServices(options: ApiServicesOptions): readonly ServedService[] {
  return [
    serve(VmService, createVmHandler(options)),
    serve(ImageService, createImageHandler(options)),
    serve(TemplateService, createTemplateHandler(options)),
    serve(NodeService, createNodeHandler(options)),
    serve(ExplainService, createExplainHandler(options)),
    serve(OrphanService, createOrphanHandler(options)),
    serve(ClusterService, createClusterHandler(options)),
    serve(AccessService, createAccessHandler(options)),
    serve(MembershipService, createMembershipHandler(options)),
    serve(ControlPlaneService, createControlPlaneHandler(options)),
    serve(MachineService, createMachineHandler({ ...options, machines: options.localMachines })),
    serve(TelemetryService, createTelemetryHandler(options)),
  ];
}
