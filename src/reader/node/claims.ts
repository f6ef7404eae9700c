/** Makes the claims of the spans that this node has kept, and sends them to the nodes of the VMs that were called. */
import type { Clock } from "#base/clock.ts";
import type { Tasks } from "#base/tasks.ts";
import type { TraceContext } from "#base/trace-context.ts";
import { type CallClaim, MAXIMUM_CLAIMS } from "#model/calls/call-claim.ts";
import { type CallSpan, isRequestProtocol } from "#model/calls/observed-calls.ts";
import type { NetworkMember } from "#model/network/network.ts";
import type { EdgeSpan } from "#telemetry/guest-port.ts";

export interface ClaimSenderOptions {
  readonly clock: Clock;
  readonly tasks: Tasks;
  /** Also gets those for this node. */
  readonly deliver: (nodeId: string, claims: readonly CallClaim[]) => Promise<unknown>;
}

/** The node of a database can add something only to a call that took this long. */
const SLOW_DATABASE_CALL_MS = 500;
const BATCH_MS = 100;

/** Undefined: the server's node has nothing to add to this call. */
export function claimOfCall(
  networkId: string,
  call: CallSpan,
  { traceId, spanId }: TraceContext,
): CallClaim | undefined {
  const { protocol, clientAddress, clientPort, serverAddress, port: serverPort, startTimeMs } = call;
  const durationMs = call.endTimeMs - startTimeMs;
  const isRequest = isRequestProtocol(protocol);
  const isSlowQuery = !isRequest && call.system !== undefined && durationMs >= SLOW_DATABASE_CALL_MS;
  if (isRequest ? call.side === "server" : !isSlowQuery) return undefined;
  const isHttp = isRequest && protocol !== "grpc";
  const words = { method: isHttp ? call.operation : "", status: isHttp ? (call.status ?? "") : "" };
  const ends = { networkId, clientAddress, clientPort, serverAddress, serverPort };
  return { ...ends, ...words, traceId, spanId, protocol, startTimeMs, durationMs };
}

/**
 * Undefined: the request was sampled, so the VM has got its context.
 * @param clientAddress the VMs see this address of the node's proxy
 */
export function claimOfEdge(
  { networkId, address }: NetworkMember,
  clientAddress: string,
  span: EdgeSpan,
): CallClaim | undefined {
  const { context, attributes, startTimeMs, endTimeMs, sourcePort = 0 } = span;
  const result = attributes["blixard.edge.request.result"];
  if (attributes["client.address"] !== undefined || result === "unreachable") return undefined;
  const hasAnswered = result === "answered" || result === "failed";
  return {
    networkId,
    clientAddress,
    clientPort: sourcePort,
    serverAddress: address,
    serverPort: 0,
    traceId: context.traceId,
    spanId: context.spanId,
    protocol: "http",
    startTimeMs,
    durationMs: endTimeMs - startTimeMs,
    method: attributes["http.request.method"],
    status: hasAnswered ? String(attributes["http.response.status_code"] ?? "") : "",
  };
}

/** Returns a function that sends a claim to the nodes of these VMs. A claim that is lost costs only a join of two traces. */
export function createClaimSender({ clock, tasks, deliver }: ClaimSenderOptions) {
  /** A node has an entry while its claims are being sent. */
  const waiting = new Map<string, CallClaim[]>();

  async function sendAll(nodeId: string, claims: CallClaim[]): Promise<void> {
    do {
      await clock.delay(BATCH_MS);
      // The node may be down, or of a release that reads no calls. Other parts report the first.
      await deliver(nodeId, claims.splice(0)).catch(() => undefined);
    } while (claims.length > 0);
    waiting.delete(nodeId);
  }

  return (claim: CallClaim, members: readonly NetworkMember[]): void => {
    for (const nodeId of new Set(members.flatMap((member) => member.nodeId ?? []))) {
      const known = waiting.get(nodeId);
      if (known !== undefined) {
        if (known.length < MAXIMUM_CLAIMS) known.push(claim);
        continue;
      }
      const claims = [claim];
      waiting.set(nodeId, claims);
      tasks.run({ name: "calls", subject: "claims" }, () => sendAll(nodeId, claims));
    }
  };
}
