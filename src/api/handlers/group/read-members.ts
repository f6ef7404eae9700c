/** Both ends of the call by which the leader learns what the members of groups do. */
import { create } from "@bufbuild/protobuf";
import {
  NodeUsageService,
  type ReadMembersRequest,
  ReadMembersRequestSchema,
  ReadMembersResponseSchema,
} from "#gen/api/blixard/node/v1/usage_pb.ts";
import { leadingStatements, MAXIMUM_STATEMENT_LENGTH, type StatementCounts } from "#model/group/query-counts.ts";
import {
  countSources,
  type MemberQuestion,
  type MemberReading,
  type ReadMembers,
  type SourceReading,
  sumCounts,
} from "#model/group/request-counts.ts";
import type { NodePorts, ServerPorts } from "../../ports.ts";
import { askNodes } from "../ask-nodes.ts";

type LocalPorts = Pick<NodePorts, "usage" | "memberCounts">;

const VMS_PER_CALL = 2000;

export function readLocalMembers(
  { usage, memberCounts }: LocalPorts,
  { vmIds, newVmIds, startedVmIds, isComparison, period }: ReadMembersRequest,
) {
  for (const vmId of startedVmIds) memberCounts.coolDown(vmId);
  const young = new Set(newVmIds);
  const members = vmIds.flatMap((vmId) => {
    const role = young.has(vmId) ? "new" : "old";
    const { isDisturbed, sources } = period
      ? memberCounts.recall(vmId, period)
      : memberCounts.read(vmId, isComparison ? role : undefined);
    const cpu = usage.recentCpu(vmId);
    if (cpu === undefined && sources.length === 0 && !isDisturbed) return [];
    const messages = sources.map(({ durations, statements = [], cold, ...counts }) => {
      const copies = { durations: [...durations], statements: [...statements] };
      return { ...counts, ...copies, ...(cold && { cold: { ...cold, durations: [...cold.durations] } }) };
    });
    return { vmId, cpu, isDisturbed, sources: messages };
  });
  return create(ReadMembersResponseSchema, { members });
}

/** The control loops start before the other parts of a server. Until `connect`, no node answers. */
export function createMemberReader(): { readonly read: ReadMembers; connect(ports: ServerPorts): void } {
  let ports: ServerPorts | undefined;
  return {
    read: async (question) => (ports ? readMembers(ports, question) : { members: new Map(), isComplete: false }),
    connect: (connected) => void (ports = connected),
  };
}

async function readMembers(ports: ServerPorts, question: MemberQuestion) {
  const { vmIds, newVmIds, startedVmIds = [], period, isOnlyCpu = false } = question;
  const view = ports.cache.snapshot();
  const homes = new Map(vmIds.map((vmId) => [vmId, view.placements.get(vmId)?.value.nodeId]));
  const ownVmIds = Map.groupBy(vmIds, (vmId) => homes.get(vmId));
  const members = new Map<string, MemberReading & { sources: SourceReading[] }>(
    vmIds.map((vmId) => [vmId, { vmId, isDisturbed: true, sources: [] }]),
  );
  // Any node may be the edge of a member.
  const nodeIds = [...view.heartbeats.keys()].filter((nodeId) => !isOnlyCpu || ownVmIds.has(nodeId));
  const silent = await askNodes(ports, nodeIds, new AbortController().signal, async (nodeId, options) => {
    const wanted = isOnlyCpu ? (ownVmIds.get(nodeId) ?? []) : vmIds;
    for (let start = 0; start < wanted.length; start += VMS_PER_CALL) {
      const some = wanted.slice(start, start + VMS_PER_CALL);
      const request = create(ReadMembersRequestSchema, {
        vmIds: some,
        newVmIds: [...(newVmIds ?? [])],
        startedVmIds: [...startedVmIds],
        isComparison: newVmIds !== undefined,
        ...(period && { period }),
      });
      const answer =
        nodeId === ports.nodeId
          ? readLocalMembers(ports, request)
          : await ports.nodeClient(NodeUsageService, nodeId).readMembers(request, options);
      const answered = new Map(answer.members.map((member) => [member.vmId, member]));
      for (const vmId of some) add(nodeId, vmId, answered.get(vmId));
    }
  });
  return { members, isComplete: silent.length === 0 };

  /** Only a member's own node knows what happens inside it. */
  function add(nodeId: string, vmId: string, reading: MemberReading | undefined): void {
    const member = members.get(vmId);
    if (member === undefined) return;
    const { cpu, isDisturbed = false, sources = [] } = reading ?? {};
    const isHome = homes.get(vmId) === nodeId;
    const allowed = isHome ? countSources : ["edge", "connections"];
    const sane = allowed.flatMap((name) => sources.find((each) => each.source === name) ?? []).filter(isSane);
    for (const { statements = [], ...counts } of sane)
      member.sources.push({ ...counts, statements: leadingStatements(statements.filter(isSaneStatement)) });
    if (isHome) members.set(vmId, { ...member, isDisturbed, cpu: isAmount(cpu ?? -1) ? cpu : undefined });
  }
}

/** An agent is not trusted, and what it sends is stored and shown. */
function isSane(reading: SourceReading): boolean {
  const { requestsPerSecond, waiting, cold = sumCounts([]) } = reading;
  const hasIds = [reading.failedExample, reading.slowExample].every(
    (span) => span === undefined || /^[0-9a-f]{32} [0-9a-f]{16}$/.test(`${span.traceId} ${span.spanId}`),
  );
  const counts = [reading, cold].flatMap((each) =>
    [each.requests, each.failures, each.durationSumMs].concat(each.durations),
  );
  return hasIds && [requestsPerSecond, waiting].concat(counts).every(isAmount);
}

function isSaneStatement({ text, errorCode, calls, failures, durationSumMs }: StatementCounts): boolean {
  const isText = text.length <= MAXIMUM_STATEMENT_LENGTH && /^\P{Cc}+$/u.test(text) && /^\w{0,8}$/.test(errorCode);
  return isText && [calls, failures, durationSumMs].every(isAmount);
}

function isAmount(value: number): boolean {
  return value >= 0 && value <= Number.MAX_SAFE_INTEGER;
}
