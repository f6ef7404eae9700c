/**
 * Reads the calls of this node's guests from their traffic, and turns them into counts, metrics and spans.
 *
 *   the reader's reports ─► who is who ─► the VM's inlet ─┬─► counts ─► the history, and the listeners
 *                                                         └─► spans ──► claims ─► the nodes that were called
 */
import { networkReaderLosses } from "#gen/telemetry/metrics.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { type CallClaim, MAXIMUM_CLAIMS } from "#model/calls/call-claim.ts";
import type { CallKeeper, CallParty, CountedCalls } from "#model/calls/call-counts.ts";
import {
  type CallSpan,
  isCountedHere,
  isFailure,
  isRequestProtocol,
  type ObservedCalls,
  type VmCalls,
} from "#model/calls/observed-calls.ts";
import type { CallTelemetry, EdgeSpan } from "#telemetry/guest-port.ts";
import { contextSchema, type LossReason, type ReadCall, type Report } from "./messages.ts";
import { claimOfCall, claimOfEdge, createClaimSender } from "./node/claims.ts";
import { keepReading, type ReadingOptions, type ReadVm } from "./node/keep-reading.ts";

type ReportOf<Kind extends Report["kind"]> = Extract<Report, { kind: Kind }>;

export interface CallReader {
  /** Begins, or looks again at which projects are read. */
  update(): void;
  /** Takes the claims of a node. It ignores those about a client that is not on that node. */
  receiveClaims(nodeId: string, claims: readonly CallClaim[]): void;
  /** Says who has an address in the network of a VM of this node. Undefined: that VM is not read. */
  partyAt(vmId: string, address: string): CallParty | undefined;
  stop(): Promise<void>;
}

/** A caller has kept the span of this slow call to a database. It may have reached another VM of the same service. */
export interface SlowCall {
  readonly vmId: string;
  readonly protocol: string;
  readonly callerNodeId: string;
  readonly client: { readonly address: string; readonly port: number };
  /** Unix times in ms, by the clock of the caller's node. */
  readonly startTimeMs: number;
  readonly endTimeMs: number;
  readonly context: TraceContext;
}

export interface CallReaderOptions extends Omit<ReadingOptions, "onReport" | "onGap"> {
  readonly nodeId: string;
  readonly inlets: CallTelemetry;
  /** Gets each call of the cluster on exactly one node. */
  readonly keeper: CallKeeper;
  readonly sendClaims: (nodeId: string, claims: readonly CallClaim[]) => Promise<unknown>;
  /** Gets all calls that a VM of this node has answered or made. */
  readonly onCalls?: (calls: VmCalls) => void;
  /** A database of this node has traffic. */
  readonly onDatabase?: (notice: Omit<ReportOf<"database">, "kind">) => void;
  readonly onSlowCall?: (call: SlowCall) => void;
}

export function createCallReader(options: CallReaderOptions): CallReader {
  const { nodeId, inlets, keeper, clock, metrics, tasks } = options;
  const reading = keepReading({ ...options, onReport, onGap: (project) => countLoss(project, "gap", 1) });
  const sendClaim = createClaimSender({
    clock,
    tasks,
    deliver: async (to, claims) => (to === nodeId ? receiveClaims(nodeId, claims) : options.sendClaims(to, claims)),
  });
  const following = inlets.onEdgeSpans(claimForEdge);

  function onReport(report: Report): void {
    if (report.kind === "losses") {
      for (const { project, reason, count } of report.losses)
        if (reading.hasProject(project)) countLoss(project, reason, count);
      return;
    }
    const vm = reading.vmOf(report.vmId);
    if (vm === undefined) return;
    if (report.kind === "counts") count(vm, report);
    else if (report.kind === "database") options.onDatabase?.(report);
    else tasks.run({ name: "calls", vmId: report.vmId }, () => record(vm, report));
  }

  function countLoss(project: string, reason: LossReason, losses: number): void {
    metrics
      .bind(networkReaderLosses, { "blixard.project.name": project, "blixard.network.reader.loss": reason })
      .add(losses);
    // With the other two, every call is still counted.
    if (reason !== "series" && reason !== "spans") keeper.add({ project, timeMs: clock.now(), counted: [], losses });
  }

  function count({ member, project, parties }: ReadVm, { vmId, timeMs, rows }: ReportOf<"counts">): void {
    const named = rows.map((row): ObservedCalls => {
      const { peer: _peer, serverName: _serverName, ...facts } = row;
      return { ...facts, ...parties.endsOf(member, row), failures: isFailure(row) ? row.calls : 0 };
    });
    // Without an inlet, the node does not know the VM's secrets.
    const observed = inlets.inletOf(vmId)?.count(named);
    if (observed === undefined) return;
    const counted = observed.filter(isCountedHere).map(countedOf);
    if (counted.length > 0) keeper.add({ project, timeMs, counted, losses: 0 });
    options.onCalls?.({ vmId, project, timeMs, observed });
  }

  async function record(vm: ReadVm, { vmId, parent, isSampled, omitted, ...report }: ReportOf<"tree">): Promise<void> {
    const [root, children] = [spanOf(vm, report.root), report.children.map((call) => spanOf(vm, call))];
    const contexts = await inlets.inletOf(vmId)?.record({ parent, isSampled, root, children, omitted });
    if (contexts === undefined) return countLoss(vm.project, "spans", 1);
    for (const [index, call] of [root, ...children].entries()) {
      const context = contexts[index];
      const claim = context && claimOfCall(vm.member.networkId, call, context);
      if (claim === undefined) continue;
      if (call.side === "server") announceSlowCall(vmId, nodeId, claim);
      else sendClaim(claim, vm.parties.membersAt(claim.serverAddress, claim.serverPort));
    }
  }

  function claimForEdge(vmId: string, spans: readonly EdgeSpan[]): void {
    const member = reading.findMember(vmId);
    const view = member && reading.partiesOf(member.networkId)?.view();
    const ownAddress = view?.neighbors.get(nodeId)?.innerAddress;
    if (member === undefined || view === undefined || ownAddress === undefined || !options.isRead(view.network.project))
      return;
    for (const claim of spans.flatMap((span) => claimOfEdge(member, ownAddress, span) ?? []))
      sendClaim(claim, [member]);
  }

  function receiveClaims(from: string, claims: readonly CallClaim[]): void {
    for (const claim of claims.slice(0, MAXIMUM_CLAIMS)) {
      const parties = reading.partiesOf(claim.networkId);
      const client = parties?.memberAt(claim.clientAddress);
      const isOfProxy = parties?.view().neighbors.get(from)?.innerAddress === claim.clientAddress;
      const isOfSender = isOfProxy || client?.nodeId === from || client?.nextNodeId === from;
      if (parties === undefined || !isOfSender || !isValid(claim)) continue;
      const members = parties.membersAt(claim.serverAddress, claim.serverPort);
      const vmIds = members.filter((member) => member.nodeId === nodeId).map(({ id }) => id);
      if (isRequestProtocol(claim.protocol)) reading.claim(vmIds, claim);
      else for (const vmId of vmIds) announceSlowCall(vmId, from, claim);
    }
  }

  function announceSlowCall(vmId: string, callerNodeId: string, claim: CallClaim): void {
    const { protocol, clientAddress: address, clientPort: port, startTimeMs, traceId, spanId } = claim;
    const times = { startTimeMs, endTimeMs: startTimeMs + claim.durationMs };
    options.onSlowCall?.({
      vmId,
      protocol,
      callerNodeId,
      client: { address, port },
      ...times,
      context: { traceId, spanId, sampled: true },
    });
  }

  return {
    update: () => reading.update(),
    receiveClaims,
    partyAt: (vmId, address) => reading.vmOf(vmId)?.parties.partyAt(address),
    async stop() {
      following[Symbol.dispose]();
      await reading.stop();
    },
  };
}

function countedOf(observed: ObservedCalls): CountedCalls {
  const { caller, callee, port, protocol, text, calls, failures, durationSumMs, longestMs, durations } = observed;
  return {
    link: { caller, callee, port, protocol },
    operation: text,
    calls,
    failures,
    durationSumMs,
    longestMs,
    durations,
  };
}

function spanOf({ member, parties }: ReadVm, call: ReadCall): CallSpan {
  const { peer, serverName: _serverName, ...facts } = call;
  const [clientAddress, serverAddress] = call.side === "client" ? [member.address, peer] : [peer, member.address];
  return { ...facts, ...parties.endsOf(member, call), clientAddress, serverAddress };
}

/** A node that only runs guests is not trusted. */
function isValid({ traceId, spanId, startTimeMs, durationMs }: CallClaim): boolean {
  const hasTimes = [startTimeMs, durationMs].every((time) => time >= 0 && time <= Number.MAX_SAFE_INTEGER);
  return hasTimes && contextSchema.safeParse({ traceId, spanId, sampled: true }).success;
}
