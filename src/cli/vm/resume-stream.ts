/** Continues a stream that follows VMs through another server, when its server restarts or is lost. */
import { setTimeout as delay } from "node:timers/promises";
import { DesiredVmState, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError, isPassing } from "#base/errors.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { CommandContext } from "../context.ts";

/** These attempts outlast the restart of the only server. */
const ATTEMPTS = 30;
const RETRY_MS = 1_000;

/**
 * Only a login has other servers: without one, the first error ends the stream.
 * @param open begins the stream; `isResumed` if an earlier one has delivered messages
 * @param consequence what the user has to know after an interruption
 */
export async function* resumeStream<T>(
  { node, io, signal }: CommandContext,
  open: (isResumed: boolean) => AsyncIterable<T>,
  consequence: string,
): AsyncGenerator<T> {
  let isResumed = false;
  for (let failures = 0; ; failures++) {
    const startMs = io.now();
    try {
      for await (const message of open(isResumed)) {
        isResumed = true;
        failures = 0;
        yield message;
      }
      return;
    } catch (error) {
      const failure = fromRpcError(error);
      // A quiet stream has worked, too.
      if (io.now() - startMs > ATTEMPTS * RETRY_MS) failures = 0;
      if (node.address?.kind !== "cluster" || signal.aborted || !isPassing(failure) || failures >= ATTEMPTS)
        throw error;
      if (failures === 0) await io.stderr.write(`${failure.message}; connecting again. ${consequence}\n`);
      await delay(RETRY_MS, undefined, { signal });
    }
  }
}

/**
 * A stream that follows VMs has ended. It is complete only if it was about one VM, and that VM is deleted.
 * @throws BlixardError NODE_UNREACHABLE
 */
export async function requireDeleted(
  { node, signal }: CommandContext,
  vm: string | undefined,
  stream: "log" | "watch",
): Promise<void> {
  if (vm !== undefined) {
    const vms = await node.client(VmService);
    const found = await vms.getVm({ vm }, { signal }).catch(fromRpcError);
    if (
      found instanceof BlixardError ? found.code === "VM_NOT_FOUND" : found.vm?.desiredState === DesiredVmState.DELETED
    )
      return;
  }
  throw new BlixardError("NODE_UNREACHABLE", `the node ended the ${stream} early`, { hint: "Run the command again." });
}
