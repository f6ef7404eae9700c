/** Calls to the node, through the server of `blixard ui`. */
import { type Client, Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { Kind } from "#kinds/kind.ts";
import { callsOf, type ObjectCalls } from "#kinds/object-calls.ts";
import { fillProject } from "#view/project-field.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { sessionKey } from "./session.ts";

export interface NodeCalls {
  readonly vms: Client<typeof VmService>;
  readonly projects: Client<typeof ProjectService>;
  readonly nodes: Client<typeof NodeService>;
  readonly cluster: Client<typeof ClusterService>;
  readonly explain: Client<typeof ExplainService>;
  readonly telemetry: Client<typeof TelemetryService>;
  objects(kind: Kind): ObjectCalls;
}

/**
 * @param project for all requests that name none
 * @param onSessionEnd this browser must open a new link
 */
export function createNodeCalls(project: string, onSessionEnd: () => void): NodeCalls {
  const authenticate: Interceptor = (next) => async (request) => {
    request.header.set("authorization", `Bearer ${sessionKey()}`);
    try {
      return await next(request);
    } catch (error) {
      // The errors of the node have details.
      const { code, details } = ConnectError.from(error);
      if (code === Code.Unauthenticated && details.length === 0) onSessionEnd();
      throw error;
    }
  };
  const transport = createConnectTransport({
    baseUrl: "/api",
    useBinaryFormat: true,
    interceptors: [authenticate, fillProject(project)],
  });
  return {
    vms: createClient(VmService, transport),
    projects: createClient(ProjectService, transport),
    nodes: createClient(NodeService, transport),
    cluster: createClient(ClusterService, transport),
    explain: createClient(ExplainService, transport),
    telemetry: createClient(TelemetryService, transport),
    objects: (kind) => callsOf(kind, createClient(kind.service, transport)),
  };
}

/** With the message, hint and code that the CLI shows. */
export function toFailure(error: unknown): BlixardError {
  // What `fetch` throws if nobody listens.
  if (ConnectError.from(error).cause instanceof TypeError) {
    return new BlixardError("NODE_UNREACHABLE", "the console's server does not answer", {
      hint: "Start it again with `blixard ui`, and open its link.",
    });
  }
  return fromRpcError(error);
}
