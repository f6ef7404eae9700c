/** Gives a container the kernel and the runtime of this node. */
import { BlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { planBootCommandLine } from "#model/image/guest-runtime.ts";
import type { LaunchRequest } from "../../runtime.ts";
import type { LaunchHost } from "../machine/launch-host.ts";

/** Call it only for a boot. A guest that continues has both in its memory. @throws BlixardError TOOL_MISSING, DISK_FULL */
export async function withNodeKernel(request: LaunchRequest, { installed }: LaunchHost): Promise<LaunchRequest> {
  const { image, spec, vmName } = request;
  if (image.usesNodeKernel !== true) return request;
  const { runtime, kernelPath, initrdPath, kernelOptions, minimumMemoryBytes } = await installed.provide();
  if (spec.memoryBytes < minimumMemoryBytes) {
    const needed = approximateSize(minimumMemoryBytes);
    throw new BlixardError("HYPERVISOR_FAILED", `kernel ${runtime.kernel} needs ${needed} of memory to boot`, {
      hint: `Give the VM more: \`blixard vm update ${vmName} --memory SIZE\`.`,
    });
  }
  const commandLine = planBootCommandLine(kernelOptions, image);
  return { ...request, image: { ...image, kernelPath, initrdPath, commandLine, runtime } };
}
