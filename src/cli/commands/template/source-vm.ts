/** `blixard template create --image`: a VM that exists only until its guest is saved. */
import { createHash } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import { CreateVmRequestSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import type { CommandContext } from "../../context.ts";
import { WaitTimeoutError } from "../../failure.ts";
import { mergeVmDrafts, type VmDraft, withoutAbsent } from "../../vm/vm-draft.ts";
import { waitForVm } from "../../vm/wait-for-vm.ts";
import { startLimit } from "../../wait.ts";
import { hasImage } from "../image/has-image.ts";
import { withKnownImage } from "../vm/create.ts";

interface SourceVm {
  /** The name of the template. */
  readonly name: string;
  /** Undefined: a new one. Repeating it finds the same VM, and the template that was made from it. */
  readonly operationId: string | undefined;
  readonly draft: VmDraft;
  /** Shell command that succeeds when the guest should be saved. */
  readonly after: string | undefined;
  readonly timeoutMs: number | undefined;
}

const DEFAULT_TIMEOUT_MS = 600_000;
const DELETION_TIMEOUT_MS = 30_000;

/** Deletes the VM, whatever happens. */
export async function withSourceVm<T>(
  context: CommandContext,
  { name, operationId: givenId, draft, after, timeoutMs = DEFAULT_TIMEOUT_MS }: SourceVm,
  save: (vm: string, operationId: string) => Promise<T>,
): Promise<T> {
  const { node, signal } = context;
  // A repeated command finds its own template.
  if (givenId === undefined) await refuseTakenName(context, name);
  const operationId = givenId ?? context.io.randomHex(16);
  const vms = await node.client(VmService);
  const settings = { bootTimeoutMs: timeoutMs, ...withoutAbsent(draft) };
  // The guest is saved in the state of its first boot, so a second one would not help.
  const fixed = { readyCommand: after, guestAgent: true, restartPolicy: "never" } as const;
  const request = create(CreateVmRequestSchema, {
    name: `template-${name.replace(/[^a-z0-9-]/g, "-").slice(0, 40)}-${shortHash(operationId)}`,
    operationId: `${operationId.slice(-120)}:source`,
    spec: vmSpecToMessage(mergeVmDrafts({ ...settings, ...fixed }, {})),
  });
  const remove = (): Promise<void> => removeSource(context, request.name);
  const response = await withKnownImage(context, draft.image ?? "", () => vms.createVm(request, { signal })).catch(
    async (error: unknown) => {
      // The node may have stored the request.
      if (signal.aborted) await remove();
      throw error;
    },
  );
  const vm = requireVm(response);
  try {
    await waitForVm(context, startLimit(timeoutMs), "running", vm).catch(explainFailure);
    return await save(vm.id, operationId);
  } finally {
    await remove();
  }
}

/** Deletes the VM even after an interrupt. A failure is only a warning, so that it hides no earlier error. */
async function removeSource({ node, printer }: CommandContext, name: string): Promise<void> {
  try {
    const vms = await node.client(VmService);
    await vms.deleteVm({ vm: name, force: true }, { timeoutMs: DELETION_TIMEOUT_MS });
  } catch (error) {
    const { code, message } = fromRpcError(error);
    if (code === "VM_NOT_FOUND") return;
    await printer.warn(`VM ${name} still exists (${message}). Delete it with \`blixard vm delete ${name}\`.`);
  }
}

/** The VM will be gone, so its log cannot be read. */
function explainFailure(error: unknown): void {
  const { code, message } = toBlixardError(error);
  // An earlier attempt has saved and deleted it.
  if (code === "VM_NOT_FOUND") return;
  const hint =
    "Run `blixard vm create` with the same settings, and --ready-command instead of --after. `blixard vm logs` then shows why.";
  if (error instanceof WaitTimeoutError) throw new WaitTimeoutError(message, hint);
  if (code === "VM_FAILED") throw new BlixardError(code, message, { hint });
  throw error;
}

/** Checks the name first, because the boot may take minutes. */
async function refuseTakenName(context: CommandContext, name: string): Promise<void> {
  if (!(await hasImage(context, name))) return;
  throw new BlixardError("IMAGE_NAME_TAKEN", `an image or a template named ${name} already exists`, {
    hint: "Choose another name, or delete it first.",
  });
}

function shortHash(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 6);
}
