/**
 * UsageService asks the nodes, because only they keep figures. A list asks each node for its highest VMs, and only for
 * those that can still make the list, so the answers stay small in a cluster of any size.
 */
import { type Duration, durationMs } from "@bufbuild/protobuf/wkt";
import type { ServiceImpl } from "@connectrpc/connect";
import { createTurns, flatMapInTurns } from "#base/turns.ts";
import { NodeUsageService } from "#gen/api/blixard/node/v1/usage_pb.ts";
import {
  type GetVmUsageResponse,
  type NodeUsage,
  type Usage as UsageMessage,
  UsageOrder,
  UsageSchema,
  type UsageService,
  type VmUsage as VmUsageMessage,
} from "#gen/api/blixard/v1/usage_pb.ts";
import { findObject } from "#kinds/plan-object.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { selectProjects } from "#model/access/principal.ts";
import { invalid, parseNodeId } from "#model/names.ts";
import { nodeNotFound } from "#model/not-found.ts";
import {
  longestUsage,
  sumOfKnown,
  type Usage,
  type UsageFigure,
  type UsagePoint,
  usageResolutionFor,
  usageStepTimes,
  type VmUsage,
} from "#model/usage.ts";
import { findVm } from "#store/cache/find.ts";
import { callQueryMapping, foundCallsMapping } from "#wire/call-message.ts";
import { durationToMessage, timeFromMessage, timeToMessage } from "#wire/common-codec.ts";
import { mapModel } from "#wire/mapping.ts";
import { createTrafficSum, trafficToMessage } from "#wire/traffic-message.ts";
import { principalOf } from "../call/call.ts";
import type { NodePorts, ServerPorts } from "../ports.ts";
import { askNodes, localClient, NODE_TIMEOUT_MS } from "./ask-nodes.ts";
import { listCalls } from "./call/list-calls.ts";
import { readLocalMembers } from "./group/read-members.ts";
import { measureLocalDisks } from "./disks/measure-disks.ts";

interface HistoryRequest {
  readonly history?: Duration | undefined;
}

const DEFAULT_LIMIT = 20;
const MAXIMUM_LIMIT = 1000;
const MAXIMUM_NODES_OF_HISTORY = 8;

const figuresByOrder: Readonly<Record<number, readonly UsageFigure[]>> = {
  [UsageOrder.UNSPECIFIED]: ["cpu"],
  [UsageOrder.CPU]: ["cpu"],
  [UsageOrder.MEMORY]: ["memoryBytes"],
  [UsageOrder.DISK]: ["diskReadBytesPerSecond", "diskWriteBytesPerSecond"],
  [UsageOrder.NETWORK]: ["networkReceiveBytesPerSecond", "networkTransmitBytesPerSecond"],
  [UsageOrder.WAIT]: ["cpuWait"],
};

export function createNodeUsageHandler(ports: NodePorts): ServiceImpl<typeof NodeUsageService> {
  const { usage, nodeId, localPlane } = ports;
  const toMessage = (vm: VmUsage) => ({ ...vm, nodeId, usage: pointToMessage(vm.usage) });
  return {
    async getVmUsage(request, { signal }) {
      const [vm] = await usage.currentVms(new Set([request.vm]), signal);
      const history = { points: (await usage.vmHistory(request.vm, parseHistoryMs(request))).map(pointToMessage) };
      const present = vm && { current: toMessage(vm), fileSystems: [...vm.fileSystems] };
      return { ...present, history };
    },
    async rankVms({ vmIds, minimum, ...request }, { signal }) {
      const ranking = createRanking<VmUsage>(request, ({ name }) => name);
      const all = await usage.currentVms(new Set(vmIds), signal);
      ranking.add(all.filter((vm) => ranking.valueOf(vm) >= minimum));
      return { vms: ranking.items().map(toMessage), total: all.length };
    },
    async getServiceTraffic(request) {
      return trafficToMessage(await localPlane.readTraffic(request.service, parseHistoryMs(request)));
    },
    readCalls: async (request) => foundCallsMapping.toWire(await ports.calls.read(callQueryMapping.fromWire(request))),
    measureDisks: ({ vmIds }) => measureLocalDisks(ports, vmIds),
    readMembers: (request) => readLocalMembers(ports, request),
    async getNodeUsage(request) {
      const node = usage.currentNode();
      return {
        current: { ...node, nodeId, usage: pointToMessage(node.usage) },
        history: { points: (await usage.nodeHistory(parseHistoryMs(request))).map(pointToMessage) },
      };
    },
  };
}

export function createUsageHandler(ports: ServerPorts): ServiceImpl<typeof UsageService> {
  const { cache, clock } = ports;
  const local = localClient(NodeUsageService, createNodeUsageHandler(ports));
  const clientOf = (nodeId: string) => (nodeId === ports.nodeId ? local : ports.nodeClient(NodeUsageService, nodeId));

  /** Returns one point for each step. Of two points for the same step, the later one in the list counts. */
  function historyOf(request: HistoryRequest, points: readonly UsageMessage[], createTimeMs = 0) {
    const historyMs = parseHistoryMs(request);
    if (historyMs === 0) return {};
    const byTime = new Map(points.map((point) => [timeFromMessage(point.time), point]));
    const { stepMs } = usageResolutionFor(historyMs);
    const all = usageStepTimes(historyMs, clock.now()).map((timeMs) => {
      const point = byTime.get(timeMs) ?? pointToMessage({ timeMs });
      const isFirstOfVm = timeMs < createTimeMs && createTimeMs < timeMs + stepMs;
      return isFirstOfVm ? { ...point, time: timeToMessage(createTimeMs) } : point;
    });
    return { history: { step: durationToMessage(stepMs), points: all } };
  }

  return {
    async getVmUsage(request, { signal }) {
      const { intent, placement } = findVm(cache.snapshot(), request.vm, request.project);
      const events = parseHistoryMs(request) === 0 ? [] : (placement?.history ?? []);
      const newestFirst = new Set([placement, ...events].flatMap((each) => each?.nodeId ?? []));
      const nodeIds = [...newestFirst].slice(0, MAXIMUM_NODES_OF_HISTORY);
      const answers = new Map<string | undefined, GetVmUsageResponse>();
      await askNodes(ports, nodeIds, signal, async (nodeId, options) => {
        answers.set(nodeId, await clientOf(nodeId).getVmUsage({ ...request, vm: intent.id }, options));
      });
      const { current, fileSystems = [] } = answers.get(placement?.nodeId) ?? {};
      const points = nodeIds.toReversed().flatMap((nodeId) => answers.get(nodeId)?.history?.points ?? []);
      return { current, fileSystems, ...historyOf(request, points, intent.createTimeMs) };
    },
    async listVmUsage(request, { signal, values }) {
      const ranking = createRanking<VmUsageMessage>(request, ({ name }) => name);
      if (request.vmIds.length > MAXIMUM_LIMIT) {
        throw invalid("vmIds", "there are too many VMs", `Name at most ${MAXIMUM_LIMIT}.`);
      }
      const isSelected = selectProjects(principalOf(values), request);
      const wanted = new Set(request.vmIds);
      const candidates =
        request.nodeId === "" ? [...cache.snapshot().registrations.keys()] : [findNode(request.nodeId)];
      const selected = await flatMapInTurns(candidates, createTurns(clock, signal), (nodeId) => {
        const view = cache.snapshot();
        const vmIds = [...view.vmIdsOnNode(nodeId)].filter((vmId) => {
          const intent = wanted.size === 0 || wanted.has(vmId) ? view.intents.get(vmId)?.value : undefined;
          return intent !== undefined && isSelected(intent.project);
        });
        return vmIds.length === 0 ? [] : [[nodeId, vmIds] as const];
      });
      const vmIdsByNode = new Map(selected);
      let total = 0;
      const silentNodeIds = await askNodes(ports, [...vmIdsByNode.keys()], signal, async (nodeId, options) => {
        const { order, limit } = request;
        const vmIds = vmIdsByNode.get(nodeId) ?? [];
        const answer = await clientOf(nodeId).rankVms({ vmIds, order, limit, minimum: ranking.minimum() }, options);
        ranking.add(answer.vms);
        total += answer.total;
      });
      return { vms: ranking.items(), total, silentNodeIds };
    },
    async getServiceTraffic(request, { signal }) {
      const view = cache.snapshot();
      const { id } = findObject(view, serviceKind, { name: request.service, project: request.project }).metadata;
      const sum = createTrafficSum(parseHistoryMs(request), clock.now());
      const silentNodeIds = await askNodes(ports, [...view.registrations.keys()], signal, async (nodeId, options) => {
        sum.add(await clientOf(nodeId).getServiceTraffic({ ...request, service: id }, options));
      });
      return { ...sum.toMessage(), silentNodeIds };
    },
    listCalls: (request, { signal }) => listCalls(ports, request, signal),
    async getNodeUsage(request, { signal }) {
      parseHistoryMs(request);
      const options = { signal, timeoutMs: NODE_TIMEOUT_MS };
      const answer = await clientOf(findNode(request.node)).getNodeUsage(request, options);
      return { current: answer.current, ...historyOf(request, answer.history?.points ?? []) };
    },
    async listNodeUsage(request, { signal }) {
      const ranking = createRanking<NodeUsage>(request, ({ nodeId }) => nodeId);
      const nodeIds = [...cache.snapshot().registrations.keys()];
      const silentNodeIds = await askNodes(ports, nodeIds, signal, async (nodeId, options) => {
        const { current } = await clientOf(nodeId).getNodeUsage({}, options);
        if (current !== undefined) ranking.add([current]);
      });
      return { nodes: ranking.items(), total: nodeIds.length - silentNodeIds.length, silentNodeIds };
    },
  };

  function findNode(text: string): string {
    const nodeId = parseNodeId(text, "node");
    if (!cache.snapshot().registrations.has(nodeId)) throw nodeNotFound(nodeId);
    return nodeId;
  }
}

/** Keeps the highest items. @throws BlixardError INVALID_ARGUMENT */
function createRanking<T extends { readonly usage?: Usage | undefined }>(
  request: { readonly order: UsageOrder; readonly limit: number },
  nameOf: (item: T) => string,
) {
  const figures = figuresByOrder[request.order];
  if (figures === undefined) throw invalid("order", "the order is unknown", "Use one that `UsageOrder` lists.");
  if (request.limit > MAXIMUM_LIMIT) throw invalid("limit", "the limit is too high", `Use 1 to ${MAXIMUM_LIMIT}.`);
  const limit = request.limit || DEFAULT_LIMIT;
  const valueOf = ({ usage }: T): number => sumOfKnown(figures.map((figure) => usage?.[figure])) ?? 0;
  let ranked: { readonly item: T; readonly value: number }[] = [];
  return {
    valueOf,
    items: () => ranked.map(({ item }) => item),
    /**
     * Returns the value that an item needs to enter the list. A full list takes no more idle VMs, of which there may be
     * very many.
     */
    minimum(): number {
      const last = ranked[limit - 1];
      return last === undefined ? 0 : Math.max(last.value, Number.MIN_VALUE);
    },
    add(items: readonly T[]): void {
      ranked = [...ranked, ...items.map((item) => ({ item, value: valueOf(item) }))]
        .toSorted((one, other) => other.value - one.value || (nameOf(one.item) < nameOf(other.item) ? -1 : 1))
        .slice(0, limit);
    },
  };
}

function parseHistoryMs({ history }: HistoryRequest): number {
  const historyMs = history === undefined ? 0 : durationMs(history);
  if (historyMs >= 0 && historyMs <= longestUsage.keptMs) return historyMs;
  throw invalid("history", "nodes do not keep figures for this long", "Ask for at most a year.");
}

const pointToMessage = mapModel<UsagePoint>().oneWayTo(UsageSchema);
