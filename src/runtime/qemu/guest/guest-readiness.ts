/**
 * Decides when a guest is ready, and records that, so that a later daemon does not wait for it.
 *
 * Only the source that the user or the image has named counts; without one, the first that reports does. systemd could
 * report through vsock too, but many hosts have no `/dev/vhost-vsock`, and the guest's process 1 then waits for the
 * host.
 */
import { readFile } from "node:fs/promises";
import { hasSecrets } from "#model/secret/vm-secrets.ts";
import { type ReadinessSource, readinessSources, type VmSpec } from "#model/vm/vm.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import type { GuestBoot } from "../../runtime.ts";
import type { InstanceNote } from "../plan/instance-note.ts";

export interface Readiness {
  readonly source: ReadinessSource;
  readonly boot: GuestBoot | undefined;
  readonly timeMs: number;
}

export type ReadinessRule = Pick<InstanceNote, "readyPort" | "expectsAgent" | "expectsSsh" | "mayReport">;

/** If the user or the image chose a source, only this one counts. Undefined: the guest is not ready yet. */
export function decideReadiness(rule: ReadinessRule, seen: ReadonlySet<ReadinessSource>): ReadinessSource | undefined {
  return expectedSources(rule).find((source) => seen.has(source));
}

function expectedSources(rule: ReadinessRule): readonly ReadinessSource[] {
  if (rule.readyPort !== undefined) return ["port"];
  if (rule.expectsAgent) return ["guest"];
  // The QEMU guest agent answers before users can log in.
  if (rule.expectsSsh) return ["ssh"];
  return rule.mayReport ? ["guest", "ssh", "qemu_agent"] : ["hypervisor"];
}

/** Returns whether the start fails if the guest has not reported by its boot timeout. Other guests then count as ready. */
export function mustReport(spec: VmSpec, image: { readonly guestAgent: boolean }): boolean {
  const hasCheck = spec.readyPort !== 0 || spec.readyCommand !== "";
  return hasCheck || hasSecrets(spec) || (image.guestAgent && spec.guestAgent !== false);
}

/** The most reliable known source, for a guest whose expected source did not report. */
export function bestReadiness(seen: ReadonlySet<ReadinessSource>): ReadinessSource {
  return readinessSources.find((source) => seen.has(source)) ?? "hypervisor";
}

export async function writeReadiness(path: string, instanceId: string, readiness: Readiness): Promise<void> {
  await replaceVolatileFile(path, JSON.stringify({ instanceId, ...readiness }));
}

/** Undefined if this instance has not been ready. */
export async function readReadiness(path: string, instanceId: string): Promise<Readiness | undefined> {
  try {
    const stored = JSON.parse(await readFile(path, "utf8")) as Readiness & { readonly instanceId: string };
    const { source, boot, timeMs } = stored;
    return stored.instanceId === instanceId ? { source, boot, timeMs } : undefined;
  } catch {
    return undefined;
  }
}
