/** One command for several VMs. A VM for which it fails does not stop the others. */
import { create } from "@bufbuild/protobuf";
import { ListVmsResponseSchema, type Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { SilenceError } from "../../client/follow-states.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import type { CommandContext } from "../../context.ts";
import { InterruptedError, WaitTimeoutError } from "../../failure.ts";
import { printable } from "../../output/text.ts";
import { waitForVm, type WaitGoal } from "../../vm/wait-for-vm.ts";
import { startLimit, VM_TIMEOUT_MS, type WaitOptions } from "../../wait.ts";

const CONCURRENT_CALLS = 16;

export interface SeveralVms {
  readonly goal: WaitGoal;
  /** Name or ID of each VM. */
  readonly references: readonly string[];
  readonly options: WaitOptions;
  readonly call: (reference: string, index: number) => Promise<{ readonly vm?: Vm | undefined }>;
  readonly describe: (vm: Vm) => string;
}

/** Sends all requests, then waits for one VM after the other. @throws BlixardError if one failed, after all others */
export async function changeSeveralVms(context: CommandContext, several: SeveralVms): Promise<void> {
  const { goal, references, options, call } = several;
  const results: (Vm | BlixardError)[] = [];
  const limit = startLimit(options.timeout ?? VM_TIMEOUT_MS);
  await forEachConcurrently(references.entries(), CONCURRENT_CALLS, async ([index, reference]) => {
    results[index] = await resultOf(context, async () => requireVm(await call(reference, index)));
  });
  for (const [index, vm] of results.entries()) {
    if (!options.wait || vm instanceof BlixardError) continue;
    results[index] = await resultOf(context, () => waitForVm(context, limit, goal, vm));
  }
  const vms = results.filter((result): result is Vm => !(result instanceof BlixardError));
  await context.printer.message(ListVmsResponseSchema, create(ListVmsResponseSchema, { vms }), () =>
    vms.map((vm) => printable(several.describe(vm))),
  );
  throwFailures(references, results);
}

async function resultOf(context: CommandContext, run: () => Promise<Vm>): Promise<Vm | BlixardError> {
  try {
    return await run();
  } catch (error) {
    if (context.signal.aborted) throw new InterruptedError();
    // Otherwise, each of the other VMs would take the same time.
    if (error instanceof SilenceError) throw error;
    return fromRpcError(error);
  }
}

function throwFailures(references: readonly string[], results: readonly (Vm | BlixardError)[]): void {
  const failures = results.flatMap((error, index) =>
    error instanceof BlixardError ? [{ error, reference: references[index] }] : [],
  );
  const first = failures[0]?.error;
  if (first === undefined) return;
  if (failures.length === 1) throw first;
  const lines = failures.map(({ error, reference }) => `  ${reference}: ${error.message}`);
  const message = [`${failures.length} of ${references.length} VMs failed:`, ...lines].join("\n");
  const hint = first.hint ?? "";
  if (failures.every(({ error }) => error instanceof WaitTimeoutError)) throw new WaitTimeoutError(message, hint);
  throw new BlixardError(first.code, message, { hint });
}
