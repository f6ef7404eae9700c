/** The parts of a report that come from the API. Each has one message per line. */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import type { CallOptions } from "@connectrpc/connect";
import { BackupJobSchema, BackupSchema, BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { ClusterService, GetClusterStatusResponseSchema } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ExplainNodeResponseSchema, ExplainService, ExplainVmResponseSchema } from "#gen/api/blixard/v1/explain_pb.ts";
import { ImageSchema, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { GetNodeResponseSchema, NodeSchema, NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { GetTraceResponseSchema, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { TemplateSchema, TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { TrashItemSchema, TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { VmOrder, VmSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { errorCodes } from "#base/errors.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { callsOf } from "#kinds/object-calls.ts";
import { isUp } from "#view/node-texts.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { NodeConnection } from "../../../client/node-connection.ts";
import type { Part } from "./parts.ts";
import { publicLine, publicSpans } from "./public-fields.ts";

/** Details need one call each, so only this many nodes, VMs or traces of a sort get them. */
const SAMPLE_SIZE = 50;

interface PageRequest {
  readonly allProjects: boolean;
  readonly pageToken: string;
}

export function clusterParts(node: NodeConnection): readonly Part[] {
  const [nodes, vms, explain] = [node.client(NodeService), node.client(VmService), node.client(ExplainService)];
  const [backups, telemetry] = [node.client(BackupService), node.client(TelemetryService)];
  const lists = {
    vms: listed(vms.listVms, (page) => page.vms),
    images: listed(node.client(ImageService).listImages, (page) => page.images),
    templates: listed(node.client(TemplateService).listTemplates, (page) => page.templates),
    trash: listed(node.client(TrashService).listTrash, (page) => page.items),
    backups: listed(backups.listBackups, (page) => page.backups),
    jobs: listed(backups.listBackupJobs, (page) => page.jobs),
  };

  async function sampleNodes(call: CallOptions): Promise<string[]> {
    const all = (await nodes.listNodes({}, call)).nodes;
    const downFirst = all.toSorted((left, right) => Number(isUp(left)) - Number(isUp(right)));
    return downFirst.slice(0, SAMPLE_SIZE).map(({ id }) => id);
  }

  async function sampleVms(call: CallOptions): Promise<string[]> {
    const search = { allProjects: true, pageSize: SAMPLE_SIZE, order: VmOrder.AGE };
    const found = [await vms.searchVms({ ...search, hasTrouble: true }, call), await vms.searchVms(search, call)];
    return found.flatMap((page) => page.vms.map(({ id }) => id));
  }

  async function sampleTraces(call: CallOptions): Promise<string[]> {
    const search = { allProjects: true, limit: SAMPLE_SIZE, withoutGuests: true };
    const failed = await telemetry.searchTraces({ ...search, onlyFailed: true }, call);
    const found = [failed, await telemetry.searchTraces(search, call)];
    return found.flatMap(({ traces }) => traces.map(({ traceId }) => traceId));
  }

  async function getTrace(value: string, call: CallOptions) {
    const trace = await telemetry.getTrace({ subject: { case: "traceId", value } }, call);
    return { ...trace, spans: publicSpans(trace.spans) };
  }

  return [
    part("state/cluster", "the servers and the control loops", GetClusterStatusResponseSchema, async function* (call) {
      yield await node.client(ClusterService).getClusterStatus({}, call);
    }),
    part("state/nodes", "all nodes", NodeSchema, async function* (call) {
      yield* (await nodes.listNodes({}, call)).nodes;
    }),
    part(
      "state/node-details",
      `the processors and the failing tasks of up to ${SAMPLE_SIZE} nodes`,
      GetNodeResponseSchema,
      sampled(sampleNodes, (id, call) => nodes.getNode({ node: id }, call)),
    ),
    part("state/vms", "all VMs", VmSchema, lists.vms),
    part("state/images", "all images", ImageSchema, lists.images),
    part("state/templates", "all templates", TemplateSchema, lists.templates),
    part("state/trash", "the trash", TrashItemSchema, lists.trash),
    part("state/backups", "all backups", BackupSchema, lists.backups),
    part("state/backup-jobs", "the recent jobs of backups", BackupJobSchema, lists.jobs),
    ...allKinds.map((kind) => {
      const calls = callsOf(kind, node.client(kind.service));
      const list = listed(
        (request, call) => calls.list(request, call),
        (page) => page.items,
      );
      return part(
        `state/${kind.plural}`,
        `the metadata and the settings of all ${kind.plural.replaceAll("-", " ")}`,
        kind.schema,
        list,
      );
    }),
    part(
      "events/nodes",
      `what has happened to up to ${SAMPLE_SIZE} nodes`,
      ExplainNodeResponseSchema,
      sampled(sampleNodes, (id, call) => explain.explainNode({ node: id }, call)),
    ),
    part(
      "events/vms",
      `what has happened to up to ${SAMPLE_SIZE} VMs with problems, and to the ${SAMPLE_SIZE} newest`,
      ExplainVmResponseSchema,
      sampled(sampleVms, (id, call) => explain.explainVm({ vm: id }, call)),
    ),
    part(
      "traces",
      `the last ${SAMPLE_SIZE} traces that have failed, and the ${SAMPLE_SIZE} newest`,
      GetTraceResponseSchema,
      sampled(sampleTraces, getTrace),
    ),
  ];
}

export function part<D extends DescMessage>(
  name: string,
  description: string,
  schema: D,
  read: (call: { readonly signal: AbortSignal }) => AsyncIterable<MessageShape<D>>,
): Part {
  return {
    file: `${name}.jsonl`,
    description,
    async *read(signal) {
      for await (const message of read({ signal })) yield publicLine(schema, message);
    },
  };
}

/** Unlike `pagesOf`, this reads no further page when the part is full. */
function listed<Page extends { readonly nextPageToken: string }, Item>(
  list: (request: PageRequest, call: CallOptions) => Promise<Page>,
  itemsOf: (page: Page) => readonly Item[],
) {
  return async function* (call: CallOptions): AsyncGenerator<Item> {
    let pageToken = "";
    do {
      const page = await list({ allProjects: true, pageToken }, call);
      yield* itemsOf(page);
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
  };
}

function sampled<T>(
  findIds: (call: CallOptions) => Promise<readonly string[]>,
  get: (id: string, call: CallOptions) => Promise<T>,
) {
  return async function* (call: CallOptions): AsyncGenerator<T> {
    for (const id of new Set(await findIds(call))) {
      try {
        yield await get(id, call);
      } catch (error) {
        // It may have ended since the search.
        if (errorCodes[fromRpcError(error).code].grpc !== "NOT_FOUND") throw error;
      }
    }
  };
}
