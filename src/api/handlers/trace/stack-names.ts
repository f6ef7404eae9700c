/** Gives spans and traces the names of the Compose services that have sent them. Pure. */
import type { Span } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { serviceOf } from "#control/stacks/service-of.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import type { TraceSummary } from "#model/telemetry/trace-search.ts";
import type { StoreView } from "#store/cache/store-view.ts";

/** Its `service` is the `service.name` of the program. */
type Sender = Pick<TraceSummary, "project" | "vmName" | "group" | "service">;

/** Both functions return `STACK/SERVICE`, or an empty text. */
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
  return {
    ofTrace: (trace: TraceSummary): string => nameOf(trace, true),
    /** A program that has chosen a name keeps it. */
    ofSpan({ guest, service, attributes }: Span): string {
      const [project, vmName, group] = ["blixard.project.name", "blixard.vm.name", "blixard.group.name"].map((key) => {
        const { value } = attributes[key] ?? {};
        return value?.case === "stringValue" ? value.value : "";
      });
      return guest ? nameOf({ project: project ?? "", vmName: vmName ?? "", group: group ?? "", service }, false) : "";
    },
  };
}
