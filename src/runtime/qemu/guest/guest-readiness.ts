/** Decides when a guest is ready. Pure. */
import { type ReadinessSource, readinessSources } from "#model/vm/vm.ts";
import type { InstanceNote } from "../plan/instance-note.ts";

export type ReadinessRule = Pick<InstanceNote, "readyPort" | "expectsAgent" | "expectsSsh" | "mayReport">;

/** If the user or the image chose a source, only this one counts. Undefined: the guest is not ready yet. */
export function decideReadiness(rule: ReadinessRule, seen: ReadonlySet<ReadinessSource>): ReadinessSource | undefined {
  return expectedSources(rule).find((source) => seen.has(source));
}

function expectedSources({
  readyPort,
  expectsAgent,
  expectsSsh,
  mayReport,
}: ReadinessRule): readonly ReadinessSource[] {
  if (readyPort !== undefined) return ["port"];
  if (expectsAgent) return ["guest"];
  // The QEMU guest agent answers before users can log in.
  if (expectsSsh) return ["ssh", "guest"];
  return mayReport ? ["guest", "ssh", "qemu_agent"] : ["hypervisor"];
}

/** The most reliable known source, for a guest whose expected source did not report. */
export function bestReadiness(seen: ReadonlySet<ReadinessSource>): ReadinessSource {
  return readinessSources.find((source) => seen.has(source)) ?? "hypervisor";
}
