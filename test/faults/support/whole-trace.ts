/** Checks that every node can show the whole trace of a VM's creation. */
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { ClusterMachine } from "#test/cluster/support/test-cluster.ts";

/** Waits until the trace is complete, from the request on one node to the guest on another. */
export async function showsWholeTrace(machine: ClusterMachine, vm: string): Promise<void> {
  let gaps: readonly string[] = [];
  const isWhole = async (): Promise<boolean> => {
    gaps = await findGaps(machine, vm);
    return gaps.length === 0;
  };
  await waitFor(`${machine.id} to show the whole trace of ${vm}`, isWhole).catch((cause: unknown) => {
    throw new Error(gaps.join("; "), { cause });
  });
}

async function findGaps(machine: ClusterMachine, vm: string): Promise<readonly string[]> {
  const { spans, droppedSpans, silentNodes } = await machine.client(TelemetryService).getTrace({
    subject: { case: "vm", value: vm },
  });
  const known = new Set(spans.map(({ spanId }) => spanId));
  const rootless = spans.filter(({ parentSpanId }) => parentSpanId !== "" && !known.has(parentSpanId));
  const missing = [/CreateVm/, /place/, /boot/].filter((part) => !spans.some(({ name }) => part.test(name)));
  return [
    ...(droppedSpans === 0n ? [] : [`${droppedSpans} spans were dropped`]),
    ...silentNodes.map((nodeId) => `${nodeId} did not answer`),
    ...rootless.map(({ name }) => `the parent of ${name} is missing`),
    ...missing.map((part) => `no span matches ${part}`),
  ];
}
