/** `blixard template create` */
import { hash } from "node:crypto";
import { create } from "@bufbuild/protobuf";
import { CreateTemplateResponseSchema, TemplateSchema, TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { CreateVmRequestSchema, type Vm, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import { bootText } from "#view/image-texts.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { NEVER_INTERRUPTED } from "../../client/node-connection.ts";
import { requireVm } from "../../client/read-vm-states.ts";
import { defineCommand, option, type Options, textOption } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { WaitTimeoutError } from "../../failure.ts";
import { changeOptions } from "../../node-options.ts";
import { usageError } from "../../usage-error.ts";
import { durationMs } from "../../values.ts";
import { mergeVmDrafts, type VmDraft, withoutAbsent } from "../../vm/vm-draft.ts";
import { containerCommand, readVmDraft, vmSpecOptions } from "../../vm/vm-options.ts";
import { waitForVm } from "../../vm/wait-for-vm.ts";
import { startLimit, waitForAnswer } from "../../wait.ts";
import { hasImage } from "../image/has-image.ts";
import { withKnownImage } from "../vm/create.ts";

/** These options of `vm create` matter for a VM that only exists until it is saved. */
const sourceOptions = pick(vmSpecOptions, [
  "renewCommand",
  "image",
  "vcpus",
  "memory",
  "machine",
  "diskSize",
  "sshKey",
  "userData",
  "cmdline",
  "network",
  "egress",
  "egressRange",
  "env",
  "envFile",
  "user",
  "shmSize",
  ...["init", "workdir", "stopSignal", "readOnly", "tmpfs", "sysctl", "ulimit", "addHost", "secretMode", "mount"],
  "constraint",
  "guestTelemetry",
]);

export const templateCreate = defineCommand({
  summary: "Saves a guest as a template.",
  description:
    "The template has the guest's memory, devices and disk. VMs that are created from the template continue where it was, in a fraction of the time of a boot, and share its memory. Each has its own name, addresses, clock and random numbers before its first program continues. With --vm, a running guest is saved: it is paused for about a second. With --image, a VM is created for this, saved when it is ready, and deleted.",
  arguments: {
    name: { description: "Name of the template: lower-case letters, digits, '-', '_' and '.'." },
    command: containerCommand,
  },
  options: {
    vm: textOption("VM", "Running VM to save.", { complete: "vm" }),
    after: textOption(
      "COMMAND",
      "With --image: save the guest when this shell command succeeds in it (default: when the guest is ready).",
    ),
    timeout: option("DURATION", "With --image: maximum time until the guest is ready (default: 10m).", durationMs),
    ...sourceOptions,
    ...changeOptions,
  },
  examples: {
    "Save the running VM web as a template": "blixard template create web-ready --vm web",
    "Save a guest as soon as its web server runs":
      "blixard template create web-ready --image debian --memory 1GiB --ssh-key ~/.ssh/id_ed25519.pub --after 'systemctl is-active nginx'",
  },
  run: async (context, { name, command }, { vm, after, timeout, ...options }) => {
    const { io, node, printer, trace } = context;
    const draft = await readVmDraft({ ...options, command }, context);
    const hasSettings =
      command.length > 0 || Object.entries(options).some(([key, value]) => key in sourceOptions && isGiven(value));
    if (vm === undefined && draft.image === undefined)
      usageError("there is no guest to save", "Write `blixard template create NAME --vm VM`, or --image IMAGE.");
    if (vm !== undefined && (after !== undefined || hasSettings))
      usageError("a running VM has its settings already", "Use --vm without --image, --after and settings of a VM.");
    trace.setAttribute("blixard.image.name", name);
    const templates = node.client(TemplateService);
    const save = async (source: string, operationId: string) => {
      const request = { name, vm: source, operationId, fromImage: vm === undefined };
      return waitForAnswer(context, name, (call) => templates.createTemplate(request, call));
    };
    const { operationId } = options;
    const response =
      vm === undefined
        ? await withSourceVm(context, { name, operationId, draft, after, timeoutMs: timeout }, save)
        : await save(vm, operationId ?? io.randomHex(16));
    await printer.warn(...response.warnings);
    const { template = create(TemplateSchema) } = response;
    const saved = `${name} is saved: ${approximateSize(template.sizeBytes)}. Its VMs do without a boot of ${bootText(template)}.`;
    await printer.outcome(CreateTemplateResponseSchema, response, saved);
  },
});

function pick(options: Options, names: readonly string[]): Options {
  return Object.fromEntries(Object.entries(options).filter(([name]) => names.includes(name)));
}

function isGiven(value: unknown): boolean {
  return Array.isArray(value) ? value.length > 0 : value !== undefined && value !== false;
}

export interface SourceVm {
  /** The name of the template. */
  readonly name: string;
  /** Undefined: a new one. Repeating it finds the same VM, and the template that was made from it. */
  readonly operationId: string | undefined;
  readonly draft: VmDraft;
  /** Default: the version that the name of the image stands for. */
  readonly imageDigest?: string | undefined;
  /** Shell command that succeeds when the guest should be saved. */
  readonly after: string | undefined;
  readonly timeoutMs: number | undefined;
}

const DEFAULT_TIMEOUT_MS = 600_000;
const DELETION_TIMEOUT_MS = 30_000;

/** Deletes the VM, whatever happens. */
export async function withSourceVm<T>(
  context: CommandContext,
  { name, operationId: givenId, draft, imageDigest = "", after, timeoutMs = DEFAULT_TIMEOUT_MS }: SourceVm,
  save: (vm: string, operationId: string) => Promise<T>,
): Promise<T> {
  const { node, signal } = context;
  // A repeated command finds its own template.
  if (givenId === undefined) await refuseTakenName(context, name);
  const operationId = givenId ?? context.io.randomHex(16);
  const vms = node.client(VmService);
  const settings = { bootTimeoutMs: timeoutMs, ...withoutAbsent(draft) };
  // The guest is saved in the state of its first boot, so a second one would not help.
  const fixed = { readyCommand: after, guestAgent: true, restartPolicy: "never" } as const;
  const request = create(CreateVmRequestSchema, {
    name: `template-${name.replace(/[^a-z0-9-]/g, "-").slice(0, 40)}-${hash("sha256", operationId).slice(0, 6)}`,
    operationId: `${operationId.slice(-120)}:source`,
    imageDigest,
    spec: vmSpecToMessage(mergeVmDrafts({ ...settings, ...fixed }, {})),
  });
  let vm: Vm | undefined;
  try {
    vm = requireVm(await withKnownImage(context, draft.image ?? "", () => vms.createVm(request)));
    await waitForVm(context, startLimit(timeoutMs), "running", vm).catch(explainFailure);
    return await save(vm.id, operationId);
  } finally {
    // The node may have stored a request that was interrupted.
    if (vm !== undefined || signal.aborted) await removeSource(context, request.name);
  }
}

/** Deletes the VM even after an interrupt. A failure is only a warning, so that it hides no earlier error. */
async function removeSource({ node, printer }: CommandContext, name: string): Promise<void> {
  try {
    const vms = node.client(VmService);
    await vms.deleteVm({ vm: name, force: true }, { signal: NEVER_INTERRUPTED, timeoutMs: DELETION_TIMEOUT_MS });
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
