/** Calls of the pages that reach the node. All others end here. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { DescMethod, DescMethodServerStreaming, DescMethodUnary, Message } from "@bufbuild/protobuf";
import { type CallOptions, type ConnectRouter, createConnectRouter } from "@connectrpc/connect";
import { universalRequestFromNodeRequest } from "@connectrpc/connect-node";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { NotifierService } from "#gen/api/blixard/v1/notifier_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { toConnectError } from "#api/call/errors.ts";
import { writeResponse } from "#api/call/write-response.ts";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { BackupPolicyService } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ConnectionService } from "#gen/api/blixard/v1/connection_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { forwardDataTime } from "#wire/data-time.ts";
import { fromRpcError } from "#wire/rpc-error.ts";

type UnaryOptions = Required<Pick<CallOptions, "signal" | "onHeader">>;

/** The node, called with the user's own credentials. */
export interface CalledNode {
  unary(method: DescMethodUnary, request: Message, options: UnaryOptions): Promise<Message>;
  /** @param request several, if the method takes a stream */
  stream(method: DescMethod, request: Message | AsyncIterable<object>, signal: AbortSignal): AsyncIterable<Message>;
}

/** The API takes this much JSON, so the console refuses nothing that the node would accept. */
export const MAXIMUM_REQUEST_BYTES = 2 * 2 ** 20;
const STALL_TIMEOUT_MS = 60_000;

const unaryMethods: readonly DescMethodUnary[] = [
  VmService.method.getVm,
  VmService.method.searchVms,
  VmService.method.summarizeVms,
  VmService.method.createVm,
  VmService.method.startVm,
  VmService.method.stopVm,
  VmService.method.restartVm,
  VmService.method.resumeVm,
  VmService.method.migrateVm,
  VmService.method.deleteVm,
  VmService.method.listVmSnapshots,
  VmService.method.createVmSnapshot,
  VmService.method.restoreVmSnapshot,
  VmService.method.deleteVmSnapshot,
  BackupService.method.getBackup,
  BackupService.method.listBackups,
  BackupService.method.listBackupJobs,
  BackupService.method.createBackup,
  BackupService.method.verifyBackup,
  BackupService.method.restoreBackup,
  ApplyService.method.listStacks,
  ApplyService.method.listApplies,
  ApplyService.method.getApply,
  ApplyService.method.undoApply,
  TrashService.method.listTrash,
  TrashService.method.restoreFromTrash,
  TrashService.method.purgeFromTrash,
  GroupService.method.scaleGroup,
  GroupService.method.undoGroup,
  GroupService.method.promoteGroup,
  GroupService.method.restartGroup,
  JobService.method.runJob,
  JobService.method.cancelJob,
  ImageService.method.listImages,
  ImageService.method.listCatalogImages,
  ImageService.method.deleteImage,
  TemplateService.method.getTemplate,
  TemplateService.method.listTemplates,
  TemplateService.method.createTemplate,
  LogService.method.readLogs,
  UsageService.method.getVmUsage,
  UsageService.method.getServiceTraffic,
  UsageService.method.listCalls,
  UsageService.method.listVmUsage,
  UsageService.method.getNodeUsage,
  UsageService.method.listNodeUsage,
  ConnectionService.method.inspectNetwork,
  BackupPolicyService.method.updateBackupPolicy,
  ConnectionService.method.explainConnection,
  NodeService.method.getNode,
  NodeService.method.listNodes,
  NodeService.method.diagnoseNode,
  NodeService.method.cordonNode,
  NodeService.method.uncordonNode,
  NodeService.method.drainNode,
  NodeService.method.getDrain,
  ClusterService.method.getClusterStatus,
  ExplainService.method.explainVm,
  ExplainService.method.explainNode,
  ExplainService.method.explainGroup,
  ExplainService.method.explainService,
  ExplainService.method.summarizeServices,
  ProblemService.method.listProblems,
  ProblemService.method.createSilence,
  ProblemService.method.deleteSilence,
  NotifierService.method.testNotifier,
  AccessService.method.getCaller,
  TelemetryService.method.getTrace,
  TelemetryService.method.searchTraces,
  ...allKinds.flatMap(({ methods }) => [methods.get, methods.list, methods.delete] as DescMethodUnary[]),
];
const streamMethods: readonly DescMethodServerStreaming[] = [VmService.method.watchVms, VmService.method.readVmLog];

type Forwarder = (path: string, request: IncomingMessage, response: ServerResponse) => Promise<void>;

/** Answers requests of Connect's protocol. */
export function createForwarder(node: CalledNode): Forwarder {
  const options = { grpc: false, grpcWeb: false, acceptCompression: [], readMaxBytes: MAXIMUM_REQUEST_BYTES };
  const router = createConnectRouter(options);
  addCalls(router, node);
  const handlers = new Map(router.handlers.map((handler) => [handler.requestPath, handler]));
  return async (path, request, response) => {
    const handler = handlers.get(path);
    if (handler === undefined) return void response.writeHead(404).end();
    const answer = await handler(universalRequestFromNodeRequest(request, response, undefined, undefined));
    await writeResponse(answer, response, { stallTimeoutMs: STALL_TIMEOUT_MS, onBytes: () => undefined });
  };
}

function addCalls(router: ConnectRouter, node: CalledNode): void {
  for (const method of unaryMethods) {
    router.rpc(method, async (request: Message, { signal, responseHeader }) => {
      const onHeader = (header: Headers): void => forwardDataTime(header, responseHeader);
      try {
        return await node.unary(method, request, { signal, onHeader });
      } catch (error) {
        throw explained(error);
      }
    });
  }
  for (const method of streamMethods) {
    router.rpc(method, async function* (request: Message, { signal }) {
      try {
        yield* node.stream(method, request, signal);
      } catch (error) {
        throw explained(error);
      }
    });
  }
}

/** Gives the error the message, hint and code that the CLI would show, also if the node does not answer. */
function explained(error: unknown): Error {
  return toConnectError(fromRpcError(error));
}
