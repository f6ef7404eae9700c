/** Runs the steps that all commands that change VMs share: a call, then an optional wait. */
import type { DescMessage, Message } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import { ListVmsResponseSchema, type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { BlixardError } from "#base/errors.ts";
import { parseOperationId } from "#model/names.ts";
import { diskCopyText, vmSentence } from "#view/vm-texts.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { SilenceError } from "../../client/follow-states.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import { flag, type OptionValues } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { InterruptedError, WaitTimeoutError } from "../../failure.ts";
import { changeOptions } from "../../node-options.ts";
import { judgeVm, waitForVm, type WaitGoal } from "../../vm/wait-for-vm.ts";
import { startLimit, VM_TIMEOUT_MS, type WaitOptions, waitOptions } from "../../wait.ts";

export const vmsArgument = { description: "Names or IDs of the VMs.", complete: "vm", variadic: true } as const;

export const operationOptions = { ...waitOptions, ...changeOptions };

export const forceOption = flag("Force the guest to stop at once, without a shutdown.", { short: "f" });

type VmResponse = Message & { readonly vm?: Vm | undefined };

interface VmOperation {
  readonly goal: WaitGoal;
  /** Says what happens to the VM, for example "started". The default is the goal. */
  readonly verb?: string;
  readonly options: WaitOptions;
}

type ChangeMethod =
  | `${"start" | "stop" | "restart" | "pause" | "resume" | "suspend" | "migrate" | "scrub" | "delete"}Vm`
  | "cancelVmMigration";

interface VmChange<M extends ChangeMethod> extends VmOperation {
  readonly method: M;
  /** The fields of the request besides the VM and the operation ID. */
  readonly fields?: Parameters<Client<typeof VmService>[M]>[0];
  readonly options: OptionValues<typeof operationOptions>;
}

/** Changes one VM or several. */
export async function changeVms<M extends ChangeMethod>(
  context: CommandContext,
  references: readonly string[],
  change: VmChange<M>,
): Promise<void> {
  const method: ChangeMethod = change.method;
  const { operationId = "" } = change.options;
  const fields: object = change.fields ?? {};
  async function call(vm: string, operationId: string): Promise<VmResponse> {
    return context.node.client(VmService)[method]({ ...fields, vm, operationId });
  }
  const [vm = "", ...others] = new Set(references);
  if (others.length === 0)
    return finishVmOperation(context, change, VmService.method[method].output, await call(vm, operationId));
  // Each VM needs an ID of its own: an operation ID belongs to one request.
  const operationIdOf = (reference: string): string => (operationId === "" ? "" : `${operationId}-${reference}`);
  for (const reference of references) parseOperationId(operationIdOf(reference));
  // If there is no node, the command fails once, and not for each VM.
  await context.node.open();
  await changeSeveralVms(context, {
    ...change,
    references: [vm, ...others],
    call: (reference) => call(reference, operationIdOf(reference)),
  });
}

/** Prints the response, or with `--wait` the VM's final state. */
export async function finishVmOperation(
  context: CommandContext,
  operation: VmOperation,
  schema: DescMessage,
  response: VmResponse,
): Promise<void> {
  const { wait, timeout = VM_TIMEOUT_MS } = operation.options;
  const asked = requireVm(response);
  context.trace.setAttribute("blixard.vm.name", asked.name);
  const vm = wait ? await waitForVm(context, startLimit(timeout), operation.goal, asked) : asked;
  const latest = { ...response, vm };
  await context.printer.outcome(schema, latest, resultSentence(operation, vm));
}

/** The VM's state, or what is being done to it if the operation still has to change the state. */
function resultSentence({ goal, verb = goal, options: { wait } }: VmOperation, vm: Vm): string {
  if (wait && (goal === "scrubbed" || goal === "repaired")) return `the copy of ${vm.name} is ${diskCopyText(vm)}`;
  if (wait) return goal === "deleted" ? `${vm.name} is deleted` : vmSentence(vm);
  // The node has not seen this request yet. If it has acted on all earlier ones, its state is current.
  const { kind } = judgeVm(goal, vm, { ...vm, generation: vm.generation - 1n });
  return kind === "reached" ? vmSentence(vm) : `${vm.name} is being ${verb}`;
}

const CONCURRENT_CALLS = 16;

export interface SeveralVms extends VmOperation {
  /** Name or ID of each VM. */
  readonly references: readonly string[];
  readonly call: (reference: string, index: number) => Promise<{ readonly vm?: Vm | undefined }>;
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
  await context.printer.outcome(ListVmsResponseSchema, { vms }, ...vms.map((vm) => resultSentence(several, vm)));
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
