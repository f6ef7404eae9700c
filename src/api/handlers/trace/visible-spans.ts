/**
 * Decides span by span what a caller may see of a trace. A trace can have VMs of several projects, as that of a drain
 * does, and callers choose the IDs of their traces, so they could join another one. Pure.
 */
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { hasRole, maySee, type Principal } from "#model/access/principal.ts";
import { CLIENT_SERVICE_NAME } from "#model/telemetry/recorded-span.ts";

/**
 * A span belongs to the project that it names, or else to that of its parent. The spans of a command are shown if all
 * of its calls are. Other spans belong to the cluster.
 */
export function visibleSpans(
  spans: readonly Span[],
  principal: Principal,
  projectOfVm: (vmId: string) => string | undefined,
): readonly Span[] {
  if (hasRole(principal, "viewer")) return spans;
  const ofNodes = new Map(spans.filter((span) => !isOfClient(span)).map((span) => [span.spanId, span]));
  const ofClients = new Map(spans.filter(isOfClient).map((span) => [span.spanId, span]));

  function isVisible(span: Span): boolean {
    for (const each of lineOf(span, ofNodes)) {
      const vmId = textOf(each, "blixard.vm.id");
      const project = textOf(each, "blixard.project.name") ?? (vmId === undefined ? undefined : projectOfVm(vmId));
      if (project !== undefined) return maySee(principal, project);
    }
    return false;
  }

  const rootOf = (span: Span): Span | undefined => [...lineOf(span, ofClients)].at(-1);
  const shown = new Set(ofNodes.values().filter(isVisible));
  const commands = new Map<Span | undefined, boolean>();
  for (const span of ofNodes.values()) {
    const caller = ofClients.get(span.parentSpanId);
    if (caller !== undefined) commands.set(rootOf(caller), commands.get(rootOf(caller)) !== false && shown.has(span));
  }
  return spans.filter((span) => (isOfClient(span) ? commands.get(rootOf(span)) === true : shown.has(span)));
}

/** Clients can send spans that are each other's parents. */
const MAXIMUM_DEPTH = 64;

/** The span, its parent, and so on. */
function* lineOf(first: Span, spans: ReadonlyMap<string, Span>): Generator<Span> {
  let span: Span | undefined = first;
  for (let depth = 0; span !== undefined && depth < MAXIMUM_DEPTH; depth++) {
    yield span;
    span = spans.get(span.parentSpanId);
  }
}

function isOfClient({ service }: Span): boolean {
  return service === CLIENT_SERVICE_NAME;
}

function textOf({ attributes }: Span, name: string): string | undefined {
  const value = attributes[name]?.value;
  return value?.case === "stringValue" && value.value !== "" ? value.value : undefined;
}
