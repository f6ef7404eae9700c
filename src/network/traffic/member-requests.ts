/** Counts what the edge sees of each VM, for releases and for the scaling of groups. */
import { addCount } from "#base/maps.ts";
import { memberFailures } from "#model/network/traffic.ts";
import type { MemberCounts } from "#telemetry/guest-port.ts";
import { NO_DETAILS, type RequestKind } from "../proxy/request-record.ts";
import type { RequestSpans, SpanSource } from "./request-spans.ts";
import type { CountedService } from "./service-tallies.ts";
import type { Tally } from "./tally.ts";
import { type Changes, retriesOf } from "./unrecorded-requests.ts";

export type MemberRequests = ReturnType<typeof createMemberRequests>;

interface Example {
  readonly endTimeMs: number;
  readonly durationMs: number;
  readonly details: string;
}

/** A client that leaves sooner has not given up on the VM. */
const PATIENCE_MS = 500;
/** The proxy knows no more of a request that it has not recorded. */
const UNRECORDED: RequestKind = {
  backend: "",
  server: undefined,
  routeName: "",
  scheme: "http",
  method: "_OTHER",
  status: undefined,
  grpcStatus: undefined,
  result: "broken",
  earlierServers: [],
};

export function createMemberRequests(counts: MemberCounts | undefined, spans: RequestSpans) {
  const counterOf = ({ subject: { "blixard.vm.id": vmId } }: Tally, source: "edge" | "connections") =>
    vmId === undefined ? undefined : counts?.counterOf(vmId, source);

  /** The VM has closed the connections of so many requests. Their durations say nothing about its speed. */
  function addUnanswered(source: SpanSource, count: number, { endTimeMs, durationMs, details }: Example): void {
    const counter = counterOf(source.tally, "edge");
    counter?.add(count, count);
    const isExample = counter?.wantsExample(true, 0) === true;
    const span = spans.offer(source, endTimeMs, durationMs, details, isExample);
    if (isExample && span !== undefined) counter?.keepExample(true, 0, span);
  }

  return {
    /** Returns what makes the spans of such requests. If a VM got them, it also counts them. */
    prepare(kind: RequestKind, tally: Tally, showsSpeed: boolean): RequestSpans["offer"] {
      const vmId = tally.subject["blixard.vm.id"];
      if (vmId === undefined || kind.result === "refused") return spans.offer;
      const isFault = memberFailures.some((result) => result === kind.result);
      // Most clients give up long before the route's timeout, so this is what a request that hangs looks like.
      const isUnanswered = kind.result === "abandoned" && kind.status === undefined;
      return (source, endTimeMs, durationMs, details) => {
        const counter = counterOf(tally, "edge");
        const isFailed = isFault || (isUnanswered && durationMs >= PATIENCE_MS);
        counter?.add(1, Number(isFailed), showsSpeed ? durationMs : undefined);
        const isExample = showsSpeed && counter?.wantsExample(isFailed, durationMs) === true;
        const span = spans.offer(source, endTimeMs, durationMs, details, isExample);
        if (isExample && span !== undefined) counter?.keepExample(isFailed, durationMs, span);
        if (isFault && span !== undefined) source.counted.lastFailure = { traceId: span.traceId, vmId };
        return span;
      };
    },
    addUnanswered,
    addUnrecorded(counted: CountedService, tally: Tally, count: number, endTimeMs: number): void {
      addUnanswered({ kind: UNRECORDED, counted, tally }, count, { endTimeMs, durationMs: 0, details: NO_DETAILS });
    },
    /** Of a TCP connection, the proxy knows only whether the VM has refused it or reset it. */
    addConnections(tally: Tally, server: Changes): void {
      const failures = retriesOf(server) + server("econ") + server("srv_abrt");
      counterOf(tally, "connections")?.add(server("stot"), failures);
    },
    /** A VM has a tally in each of its services. */
    setWaiting(waiting: ReadonlyMap<Tally, number>): void {
      const sums = new Map<ReturnType<typeof counterOf>, number>();
      for (const [tally, count] of waiting) {
        const counter = counterOf(tally, "edge");
        addCount(sums, counter, count);
        counter?.setWaiting(sums.get(counter) ?? 0);
      }
    },
  };
}
