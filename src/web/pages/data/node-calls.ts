/** Calls to the node, through the server of `blixard ui`. */
import { type CallOptions, Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ConnectionService } from "#gen/api/blixard/v1/connection_pb.ts";
import { ExplainService } from "#gen/api/blixard/v1/explain_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { NotifierService } from "#gen/api/blixard/v1/notifier_pb.ts";
import { ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import type { Kind } from "#kinds/kind.ts";
import { callsOf, type ObjectCalls } from "#kinds/object-calls.ts";
import { fillProject } from "#view/project-field.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { sessionKey } from "./session.ts";

export type NodeCalls = ReturnType<typeof createNodeCalls>;

export const Calls = createContext<NodeCalls | undefined>(undefined);

/** The calls use the project of the address. */
export function useCalls(): NodeCalls {
  const calls = useContext(Calls);
  if (calls === undefined) throw new Error("this part is outside the frame");
  return calls;
}

/**
 * @param project for all requests that name none
 * @param onSessionEnd this browser must open a new link
 */
export function createNodeCalls(project: string, onSessionEnd: () => void) {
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
    groups: createClient(GroupService, transport),
    jobs: createClient(JobService, transport),
    projects: createClient(ProjectService, transport),
    access: createClient(AccessService, transport),
    notifiers: createClient(NotifierService, transport),
    problems: createClient(ProblemService, transport),
    nodes: createClient(NodeService, transport),
    cluster: createClient(ClusterService, transport),
    explain: createClient(ExplainService, transport),
    telemetry: createClient(TelemetryService, transport),
    images: createClient(ImageService, transport),
    templates: createClient(TemplateService, transport),
    backups: createClient(BackupService, transport),
    applies: createClient(ApplyService, transport),
    trash: createClient(TrashService, transport),
    logs: createClient(LogService, transport),
    usage: createClient(UsageService, transport),
    connections: createClient(ConnectionService, transport),
    objects: (kind: Kind): ObjectCalls => callsOf(kind, createClient(kind.service, transport)),
  };
}

/** Gives the error the message, hint and code that the CLI shows. */
export function toFailure(error: unknown): BlixardError {
  // `fetch` throws a TypeError if nobody listens.
  if (ConnectError.from(error).cause instanceof TypeError) {
    return new BlixardError("NODE_UNREACHABLE", "the console's server does not answer", {
      hint: "Start it again with `blixard ui`, and open its link.",
    });
  }
  return fromRpcError(error);
}

/** A page asks again every few seconds, so it must not read lists of any length. */
const MAXIMUM_PAGES = 10;

export interface Listed<T> {
  readonly items: readonly T[];
  readonly isComplete: boolean;
}

/** Reads a list that the node sends in pages. */
export async function listAll<Page extends { readonly nextPageToken: string }, T>(
  list: (request: { pageToken: string }, call: CallOptions) => Promise<Page>,
  call: CallOptions,
  itemsOf: (page: Page) => readonly T[],
): Promise<Listed<T>> {
  const pages: Page[] = [];
  const nextToken = (): string => pages.at(-1)?.nextPageToken ?? "";
  do pages.push(await list({ pageToken: nextToken() }, call));
  while (nextToken() !== "" && pages.length < MAXIMUM_PAGES);
  return { items: pages.flatMap(itemsOf), isComplete: nextToken() === "" };
}
