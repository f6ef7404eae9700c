/** LogService asks the nodes, because only they have logs. It merges each answer at once, and holds only one page. */
import type { ServiceImpl } from "@connectrpc/connect";
import { NodeLogService } from "#gen/api/blixard/node/v1/log_pb.ts";
import type { LogService } from "#gen/api/blixard/v1/log_pb.ts";
import { serviceOf } from "#control/stacks/service-of.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { isGone } from "#model/cluster/node.ts";
import { createPageBuilder, cursorAfter, cursorAtEnd, entriesOfPage } from "#model/log/log-page.ts";
import {
  type LogDeletion,
  type LogEntry,
  type LogQuery,
  logQueryLimits,
  type PresentVm,
} from "#model/log/log-query.ts";
import { invalid } from "#model/names.ts";
import { projectNotFound } from "#model/not-found.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { earlierStays } from "#model/vm/vm-log.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { NodePorts, ServerPorts } from "../../ports.ts";
import { askNodes } from "../ask-nodes.ts";
import { findDeletedLogs, findLogSource, type LogSource, logSourceNotFound } from "./find-log-source.ts";
import {
  deletionMapping,
  encodeCursor,
  entryMapping,
  pageMapping,
  parseCursor,
  parseFilter,
  queryMapping,
} from "./log-mappings.ts";

/** A node uses its disk for this, so it gets longer than for other questions. */
const DISK_TIMEOUT_MS = 5_000;
/** A follower gets the first lines of a new VM even if the clock of its node is this far behind. */
const CLOCK_ERROR_MS = 5_000;

export function createNodeLogHandler({ localMachines }: NodePorts): ServiceImpl<typeof NodeLogService> {
  return {
    async searchLogs(request, { signal }) {
      return pageMapping.toWire(await localMachines.searchLogs(queryMapping.fromWire(request), signal));
    },
    deleteLogs: async (request) => ({ vmCount: await localMachines.deleteLogs(deletionMapping.fromWire(request)) }),
  };
}

export function createLogHandler(ports: ServerPorts): ServiceImpl<typeof LogService> {
  return {
    async readLogs(request, { signal }) {
      const { project } = request;
      const view = ports.cache.snapshot();
      const startTimeMs = ports.clock.now() - CLOCK_ERROR_MS;
      const cursor = parseCursor(request);
      const projectId = idOfProject(view, project);
      const source = findLogSource(view, project, request.name);
      const pageSize = Math.min(request.pageSize || Infinity, logQueryLimits.pageSize);
      const filter = parseFilter(request);
      const query = { projectId, filter: { ...filter, program: filter.program ?? source.program }, cursor, pageSize };
      const { page, hasDeletedVms, ...lacks } = await searchNodes(ports, source, query, signal);
      if (!source.exists && !hasDeletedVms && !cursor.hasBegun) {
        throw logSourceNotFound(source, project, lacks.silentNodeIds);
      }
      if (page.readings.length > logQueryLimits.parts) {
        throw invalid("name", `the logs of ${source.name} have too many parts`, "Choose one version, or one VM.");
      }
      return {
        ...lacks,
        name: source.name,
        entries: withServices(ports.cache.snapshot(), project, source, entriesOfPage(page, cursor)).map(
          entryMapping.toWire,
        ),
        hasMore: page.horizon !== undefined,
        cursor: encodeCursor(cursorAfter(page, cursor)),
        ...(cursor.isBackward && !cursor.hasBegun && { followCursor: encodeCursor(cursorAtEnd(page, startTimeMs)) }),
      };
    },
    async deleteLogs({ project, name }, { signal }) {
      const view = ports.cache.snapshot();
      const deletion = { projectId: idOfProject(view, project), ...findDeletedLogs(view, project, name) };
      const nodeIds = view.nodes().flatMap((node) => (isGone(node) ? [] : node.id));
      let vmCount = 0;
      const silentNodeIds = await askNodes(ports, nodeIds, signal, async (nodeId) => {
        const count = await deleteOnNode(ports, nodeId, deletion, signal);
        vmCount += count;
      });
      return { vmCount, silentNodeIds };
    },
  };
}

/** A deleted member is known only by the group or the job that was asked for. */
function withServices(
  view: StoreView,
  project: string,
  { deleted }: LogSource,
  entries: readonly LogEntry[],
): readonly LogEntry[] {
  const known = new Map<string, string | undefined>();
  return entries.map((entry) => {
    const { vmName, origin, program = MAIN_PROGRAM } = entry;
    // A node is not trusted to name a service.
    if (origin !== "output") return { ...entry, service: undefined };
    const object = deleted?.ownerId === undefined ? { kind: "vm", name: vmName } : deleted;
    const service = known.getOrInsertComputed(
      `${object.name} ${program}`,
      () => serviceOf(view, { ...object, project }, program)?.services[0],
    );
    return { ...entry, service };
  });
}

function idOfProject(view: StoreView, project: string): string {
  const id = view.object(projectKind, project, project)?.metadata.id;
  if (id === undefined) throw projectNotFound(project);
  return id;
}

async function deleteOnNode(ports: ServerPorts, nodeId: string, deletion: LogDeletion, signal: AbortSignal) {
  if (nodeId === ports.nodeId) return ports.localMachines.deleteLogs(deletion);
  const client = ports.nodeClient(NodeLogService, nodeId);
  return (await client.deleteLogs(deletionMapping.toWire(deletion), { signal, timeoutMs: DISK_TIMEOUT_MS })).vmCount;
}

async function searchNodes(
  ports: ServerPorts,
  { vms, deleted }: LogSource,
  common: Pick<LogQuery, "projectId" | "filter" | "cursor" | "pageSize">,
  signal: AbortSignal,
) {
  const { version, untilMs } = common.filter;
  // If there are too many, those that were created after the period are left out first.
  const isLate = ({ intent }: Vm): number => Number(untilMs !== 0 && intent.createTimeMs > untilMs);
  const wanted = vms
    .filter(({ intent }) => version === 0 || intent.owner?.version === version)
    .toSorted((one, other) => isLate(one) - isLate(other) || other.intent.createTimeMs - one.intent.createTimeMs);
  const vmsByNode = Map.groupBy(wanted.slice(0, logQueryLimits.presentVms), lastNodeOf);
  // Any node may have the log of a deleted VM.
  const nodes = ports.cache.snapshot().nodes();
  const nodeIds = nodes.flatMap((node) => (vmsByNode.has(node.id) || (deleted && !isGone(node)) ? node.id : []));
  const deletedLimit = Math.ceil(logQueryLimits.deletedVms / nodeIds.length);
  const page = createPageBuilder(common.pageSize);
  const missing = new Set<string>();
  let omittedVmCount = Math.max(0, wanted.length - logQueryLimits.presentVms);
  let hasDeletedVms = false;
  const silent = await askNodes(ports, nodeIds, signal, async (nodeId) => {
    const present = (vmsByNode.get(nodeId) ?? []).map((vm) => presentVmOf(ports, vm));
    const answer = await searchNode(ports, nodeId, { ...common, present, deleted, deletedLimit }, signal);
    page.add(answer);
    for (const id of answer.missingNodeIds) missing.add(id);
    omittedVmCount += answer.omittedVmCount;
    hasDeletedVms ||= answer.hasDeletedVms;
  });
  const silentNodeIds = [...missing.union(new Set(silent))].toSorted();
  return { page: page.build(), hasDeletedVms, omittedVmCount, silentNodeIds };
}

async function searchNode(ports: ServerPorts, nodeId: string, query: LogQuery, signal: AbortSignal) {
  if (nodeId === ports.nodeId) return ports.localMachines.searchLogs(query, signal);
  const client = ports.nodeClient(NodeLogService, nodeId);
  const options = { signal, timeoutMs: DISK_TIMEOUT_MS };
  return pageMapping.fromWire(await client.searchLogs(queryMapping.toWire(query), options));
}

/** The log of a VM that waits for a new node is still on its old one. */
function lastNodeOf({ placement }: Vm): string | undefined {
  return placement?.nodeId ?? placement?.history.find(({ nodeId }) => nodeId !== undefined)?.nodeId;
}

function presentVmOf({ cache, clock }: ServerPorts, { intent, placement }: Vm): PresentVm {
  const earlier = earlierStays(placement, (id) => cache.snapshot().node(id)?.alive === true, clock.now());
  return { id: intent.id, name: intent.name, version: intent.owner?.version ?? 0, earlier };
}
