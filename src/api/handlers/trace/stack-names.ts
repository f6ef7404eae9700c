/** Gives spans and traces the names of the Compose services that have sent them. Pure. */
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { serviceOf } from "#control/stacks/service-of.ts";
import { partyKinds } from "#model/calls/call-counts.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import type { TraceSummary } from "#model/telemetry/trace-search.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { isReadCall } from "#view/call-spans.ts";
import { endText } from "#view/call-texts.ts";
import { textAttribute } from "#view/log/trace-logs.ts";
import { createEndNames, type NameEnd } from "../call/call-names.ts";

/** Its `service` is the `service.name` of the program. */
type Sender = Pick<TraceSummary, "project" | "vmName" | "group" | "service">;

/** `ofTrace` and `ofSpan` return `STACK/SERVICE`, or an empty text. */
export function createStackNames(view: StoreView) {
  const known = new Map<string, string>();
  /** Without a name of its own, a further program has that of the program, and the main one that of its VM or group. */
  function nameOf({ project, vmName, group, service }: Sender, mayGuess: boolean): string {
    return known.getOrInsertComputed(JSON.stringify([project, vmName, group, service, mayGuess]), () => {
      const object = group === "" ? { kind: "vm", project, name: vmName } : { kind: "group", project, name: group };
      const owner = view.findVm(vmName, project)?.intent.owner?.name;
      const isMain = [object.name, owner].includes(service) || service.startsWith("unknown_service");
      const own = serviceOf(view, object, isMain ? MAIN_PROGRAM : service);
      const [name, second] = (own?.services.length === 0 && mayGuess ? serviceOf(view, object) : own)?.services ?? [];
      return name === undefined || second !== undefined ? "" : `${own?.stack}/${name}`;
    });
  }
  const endNames = new Map<string, NameEnd>();
  const endsOf = (span: Span): NameEnd =>
    endNames.getOrInsertComputed(textAttribute(span, "blixard.project.name"), (project) =>
      createEndNames(view, project),
    );
  /** The attribute has `KIND/NAME`, `KIND/NAME/PROGRAM`, or words such as `autovacuum`. */
  function partyOf(span: Span, key: string, port?: number): string {
    const text = textAttribute(span, key);
    const [word, name, program = ""] = text.split("/");
    const kind = partyKinds.find((each) => each === word);
    if (kind === undefined || name === undefined) return text;
    return endText(endsOf(span)({ kind, name, program }, port));
  }
  return {
    partiesOf: (span: Span): Pick<Span, "callee" | "lockHolder"> => ({
      callee: partyOf(span, "blixard.call.callee", Number(span.attributes["server.port"]?.value.value)),
      lockHolder: partyOf(span, "blixard.db.lock.holder"),
    }),
    ofTrace: (trace: TraceSummary): string => nameOf(trace, true),
    /** A program that has chosen a name keeps it. */
    ofSpan(span: Span): string {
      // The traffic does not say which program of a VM has made a call.
      if (isReadCall(span)) {
        const kind = (["group", "job"] as const).find((each) => `blixard.${each}.name` in span.attributes) ?? "vm";
        const { stack, service } = endsOf(span)({
          kind,
          name: textAttribute(span, `blixard.${kind}.name`),
          program: "",
        });
        return stack && `${stack}/${service}`;
      }
      const keys = ["blixard.project.name", "blixard.vm.name", "blixard.group.name"];
      const [project = "", vmName = "", group = ""] = keys.map((key) => textAttribute(span, key));
      return span.guest ? nameOf({ project, vmName, group, service: span.service }, false) : "";
    },
  };
}
