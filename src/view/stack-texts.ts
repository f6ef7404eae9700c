/** Describes stacks and their services. Pure. */
import type { Stack, StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import { objectPath, vmPath } from "./paths.ts";

/** Returns the state of a VM that has the same colour. */
export function toneOfService({ status }: StackService): "running" | "starting" | "failed" | "stopped" {
  const { state = "", health = "" } = status ?? {};
  if (health === "unhealthy" || state === "failed") return "failed";
  if (health === "degraded" || state === "starting") return "starting";
  return state === "running" ? "running" : "stopped";
}

export function serviceStateText({ status, hasLeft }: StackService): string {
  const { state = "", health = "" } = status ?? {};
  const text = state === "running" && (health === "degraded" || health === "unhealthy") ? health : state;
  return hasLeft ? `${text}, not in the file` : text;
}

/** `3 running, 1 failed` */
export function stackStateText({ services }: Stack): string {
  const groups = Map.groupBy(services, (service) => serviceStateText({ ...service, hasLeft: false }));
  return Array.from(groups, ([state, { length }]) => `${length} ${state}`).join(", ") || "no services";
}

export function toneOfStack({ services }: Stack): ReturnType<typeof toneOfService> {
  const tones = new Set(services.map(toneOfService));
  return (["failed", "starting", "running"] as const).find((tone) => tones.has(tone)) ?? "stopped";
}

/** `8080 → 80, 127.0.0.1:53 → 53/udp` */
export function portsText({ status }: StackService): string {
  const texts = status?.ports.map(
    ({ hostAddress, hostPort, targetPort, protocol }) =>
      `${hostAddress === ANY_ADDRESS ? "" : `${hostAddress}:`}${hostPort} → ${targetPort}${protocol === "udp" ? "/udp" : ""}`,
  );
  return texts?.join(", ") ?? "";
}

export function workloadText({ kind, object, program }: StackService): string {
  return `${program === "" ? "" : `program ${program} of `}${kind === "vm" ? "VM" : kind} ${object}`;
}

export function workloadPath({ kind, object }: StackService): string {
  return kind === "vm" ? vmPath(object) : objectPath({ plural: `${kind}s` }, object);
}

export function originText({ origins: [origin] }: Stack): string {
  return origin?.path ? `${origin.path} on ${origin.host}` : "";
}
