/** Formats the kernels and the runtimes of containers for the terminal and the browser. */
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import type { GuestRuntime } from "#model/runtime-version.ts";

export function runtimeText(runtime: GuestRuntime | undefined): string {
  return runtime === undefined ? "" : `${runtime.release} (build ${runtime.build})`;
}

export function kernelProperties({ status, olderKernel }: Vm): readonly (readonly [string, string])[] {
  if (status?.machine === undefined) return [];
  const { runtime } = status.machine;
  const { part, offered } = olderKernel ?? {};
  const butNode = (text: string): string => `; its node has ${text}`;
  if (runtime === undefined) return [["Kernel", `that of its image${offered ? butNode(offered.kernel) : ""}`]];
  return [
    ["Kernel", `${runtime.kernel}${offered && part === "kernel" ? butNode(offered.kernel) : ""}`],
    ["Runtime", `${runtimeText(runtime)}${part === "runtime" ? butNode(runtimeText(offered)) : ""}`],
  ];
}
