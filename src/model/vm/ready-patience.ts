/**
 * In Compose, a wrong health check does no harm, so a guest with `ready_patience` serves without it in the end. But a check
 * that has passed before is not wrong: a version that fails it is bad. Such a guest gets no patience. Pure.
 *
 * Refusing a check that can never pass, such as `curl` in an image without it, would refuse files that work in Docker.
 */
import type { Vm, VmSpec } from "./vm.ts";

/** Returns whether the successor of this VM must pass its ready commands. */
export function provesCheck({ intent: { spec }, status }: Vm): boolean {
  return status.readiness === "guest" && hasPatience(spec);
}

export function hasPatience(spec: VmSpec): boolean {
  return [spec, ...spec.programs].some(({ readyPatienceMs }) => readyPatienceMs > 0);
}

/** Returns the settings without any patience. A guest that has passed its checks would be the same with them. */
export function withoutPatience(spec: VmSpec): VmSpec {
  return { ...spec, readyPatienceMs: 0, programs: spec.programs.map((each) => ({ ...each, readyPatienceMs: 0 })) };
}
