/** Shared by all commands that change VMs: a call, then an optional wait. */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import { type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { parseOperationId } from "#model/names.ts";
import { flag } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { judgeVm, waitForVm, type WaitGoal } from "../../vm/wait-for-vm.ts";
import { startLimit, VM_TIMEOUT_MS, type WaitOptions, waitOptions } from "../../wait.ts";
import { diskCopyText, vmSentence } from "#view/vm-texts.ts";

export const vmArgument = { description: "Name or ID of the VM.", complete: "vm" } as const;
export const vmsArgument = { description: "Names or IDs of the VMs.", complete: "vm", variadic: true } as const;

export const operationOptions = {
  ...waitOptions,
  operationId: operationIdOption,
  ...nodeOptions,
};

export const forceOption = flag("Force the guest to stop at once, without a shutdown.", { short: "f" });

export interface VmOperation<D extends DescMessage> {
  readonly goal: WaitGoal;
  /** What happens to the VM, for example "stopped". */
  readonly verb: string;
  readonly schema: D;
  readonly options: WaitOptions;
  call(vms: Client<typeof VmService>, signal: AbortSignal): Promise<MessageShape<D> & { vm?: Vm | undefined }>;
}

export interface VmChange<D extends DescMessage> extends Pick<VmOperation<D>, "goal" | "verb" | "schema"> {
  readonly options: WaitOptions & { readonly operationId: string | undefined };
  call(
    vms: Client<typeof VmService>,
    request: { readonly vm: string; readonly operationId: string },
    signal: AbortSignal,
  ): Promise<MessageShape<D> & { vm?: Vm | undefined }>;
}

/** Changes one VM or several. */
export async function changeVms<D extends DescMessage>(
  context: CommandContext,
  references: readonly string[],
  { goal, verb, schema, options, call }: VmChange<D>,
): Promise<void> {
  const { wait, operationId = "" } = options;
  const [vm = "", ...others] = new Set(references);
  if (others.length === 0) {
    await runVmOperation(context, {
      ...{ goal, verb, schema, options },
      call: (vms, signal) => call(vms, { vm, operationId }, signal),
    });
    return;
  }
  // Each VM needs an ID of its own: an operation ID belongs to one request.
  const operationIdOf = (reference: string): string => (operationId === "" ? "" : `${operationId}-${reference}`);
  for (const reference of references) parseOperationId(operationIdOf(reference));
  const vms = await context.node.client(VmService);
  const { changeSeveralVms } = await import("./several-vms.ts");
  await changeSeveralVms(context, {
    goal,
    references: [vm, ...others],
    options,
    call: (reference) => call(vms, { vm: reference, operationId: operationIdOf(reference) }, context.signal),
    describe: (changed) => resultSentence({ goal, verb, wait }, changed),
  });
}

/** Prints the response, or with `--wait` the VM's final state. */
export async function runVmOperation<D extends DescMessage>(
  context: CommandContext,
  operation: VmOperation<D>,
): Promise<void> {
  const { goal, verb, schema } = operation;
  const { wait, timeout = VM_TIMEOUT_MS } = operation.options;
  const vms = await context.node.client(VmService);
  const response = await operation.call(vms, context.signal);
  const { vm } = response;
  if (vm === undefined) throw new BlixardError("INTERNAL", "the node's response has no VM");
  context.trace.setAttribute("blixard.vm.name", vm.name);
  if (wait) response.vm = await waitForVm(context, startLimit(timeout), goal, vm);
  const now = response.vm ?? vm;
  await context.printer.message(schema, response, () => [printable(resultSentence({ goal, verb, wait }, now))]);
}

/** The VM's state, or what is being done to it if the operation still has to change the state. */
export function resultSentence(
  { goal, verb, wait }: Pick<VmOperation<never>, "goal" | "verb"> & Pick<WaitOptions, "wait">,
  vm: Vm,
): string {
  if (wait && (goal === "scrubbed" || goal === "repaired")) return `the copy of ${vm.name} is ${diskCopyText(vm)}`;
  if (wait) return goal === "deleted" ? `${vm.name} is deleted` : vmSentence(vm);
  // The node has not seen this request yet. If it has acted on all earlier ones, its state is current.
  const { kind } = judgeVm(goal, vm, { ...vm, generation: vm.generation - 1n });
  return kind === "reached" ? vmSentence(vm) : `${vm.name} is being ${verb}`;
}
