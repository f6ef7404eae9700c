/** The spans of the edge belong to a project, so they are kept and forwarded like those of its guests. */
import { httpServer } from "#gen/telemetry/spans.ts";
import type { RecordedSpan } from "#model/telemetry/recorded-span.ts";
import type { EdgeSpan, GuestTelemetry } from "../guest-port.ts";
import { spanEncoding } from "../otlp/encode/encode-spans.ts";
import { RequestQueue } from "../otlp/request-queue.ts";
import { EDGE_SERVICE_NAME } from "../span-keeper.ts";
import { hostResourceOf, type InletEnvironment } from "./guest-inlet.ts";
import { nanoOf } from "./interruption-spans.ts";

export function createEdgeSpans({
  routes,
  scope,
  keeper,
  resource: ofNode,
}: InletEnvironment): GuestTelemetry["recordEdgeSpans"] {
  const resource = { attributes: { ...hostResourceOf(ofNode).attributes, "service.name": EDGE_SERVICE_NAME } };

  function recordOf({ context, name, startTimeMs, endTimeMs, failure, attributes, caller }: EdgeSpan): RecordedSpan {
    const known: Record<string, string | number> = {};
    for (const [key, value] of Object.entries(attributes)) if (value !== undefined) known[key] = value;
    return {
      traceId: context.traceId,
      spanId: context.spanId,
      name,
      kind: httpServer.kind,
      startUnixNano: nanoOf(startTimeMs),
      endUnixNano: nanoOf(endTimeMs),
      status: failure === undefined ? { code: "unset" } : { code: "error", message: failure },
      attributes: known,
      links: caller === undefined ? [] : [{ ...caller, attributes: { "blixard.link.relation": "caller" } }],
      events: [],
      resource,
      scope,
    };
  }

  return (vm, spans) => {
    if (!routes.isReady(vm.project)) return false;
    // The guest's own spans have another owner, so neither displaces the other.
    const owner = `edge-${vm.vmId || vm.project}`;
    const exampleIds = spans.filter(({ isExample }) => isExample).map(({ context }) => context.traceId);
    const queue = new RequestQueue(spanEncoding);
    for (const span of spans) queue.add(recordOf(span));
    for (let request = queue.take(); request !== undefined; request = queue.take()) {
      keeper.keepOfVm({ vm, request, exampleIds });
      routes.forward({ ...vm, vmId: owner }, "traces", request);
    }
    return true;
  };
}
