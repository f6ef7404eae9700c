/** `blixard vm create` */
import { create } from "@bufbuild/protobuf";
import {
  type CreateVmRequest,
  CreateVmRequestSchema,
  type CreateVmResponse,
  CreateVmResponseSchema,
  type Vm,
  VmService,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { parseOperationId, parseVmName } from "#model/names.ts";
import { MAXIMUM_COUNT } from "#model/vm/vm-spec.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { requestedPorts } from "#view/vm-texts.ts";
import { defineCommand, flag, option, textOption } from "../../command.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../usage-error.ts";
import { wholeNumber } from "../../values.ts";
import { sendMounts } from "../../vm/send-mounts.ts";
import { mergeVmDrafts } from "../../vm/vm-draft.ts";
import { containerCommand, readVmDraft, vmSpecOptions } from "../../vm/vm-options.ts";
import type { WaitOptions } from "../../wait.ts";
import { hasImage } from "../image/has-image.ts";
import { changeSeveralVms, finishVmOperation, operationOptions } from "./vm-operation.ts";

const createOptions = {
  file: textOption(
    "FILE",
    "File with one [[vm]], as for `blixard apply`, or `-` for standard input. Options on the command line override it.",
    { short: "f", complete: "file" },
  ),
  ...vmSpecOptions,
  template: textOption("TEMPLATE", "Template whose guest the VM continues, instead of an image.", {
    complete: "template",
  }),
  count: option("N", "Create this many VMs, named NAME-1 to NAME-N.", parseCount),
  stopped: flag("Create the VM without starting it."),
};

export const vmCreate = defineCommand({
  summary: "Creates a VM.",
  description:
    "The command returns as soon as the request is stored; with --wait, it returns when the guest is ready. `blixard vm trace NAME` shows how long each step took.",
  arguments: {
    name: {
      description: "Name of the VM: lower-case letters, digits and '-'. Optional if the file contains it.",
      optional: true,
    },
    command: containerCommand,
  },
  options: { ...createOptions, ...operationOptions },
  examples: {
    "Create a microVM and forward host port 8080 to it": "blixard vm create web --image demo --publish 8080:80 --wait",
    "Create a VM with a persistent disk":
      "blixard vm create db --image debian --vcpus 2 --memory 1GiB --disk name=data,size=10GiB,persistent",
    "Create a VM from a container image, with an environment variable and a command":
      "blixard vm create web --image app --env GREETING=hello -- serve --port 80",
    "Create a VM that continues where a saved guest was": "blixard vm create job --template web-ready --wait",
    "Create the VMs job-1 to job-50": "blixard vm create job --template web-ready --count 50 --wait",
    "Create a VM from a file and add a label": "blixard vm create -f vm.toml --label tier=web",
  },
  run: async (given, { name, command }, options) => {
    const { io, trace } = given;
    const file = await loadFile(options, given);
    await using node = file?.project && options.project === undefined ? given.node.inProject(file.project) : undefined;
    const context = { ...given, node: node ?? given.node };
    const chosenName = name ?? file?.name ?? "";
    if (chosenName === "")
      usageError("the VM needs a name", "Write `blixard vm create NAME …`, or `name = …` in the file.");
    // A wrong name must fail before the demo image is imported.
    parseVmName(chosenName);
    const operationId = options.operationId ?? io.randomHex(16);
    trace.setAttribute("blixard.vm.name", chosenName);
    trace.setAttribute("blixard.operation.id", operationId);
    const stopped = options.stopped || file?.stopped === true;
    const draft = await readVmDraft({ ...options, command }, context);
    const templateOfFile = file?.template || undefined;
    const template = options.template ?? (draft.image === undefined ? templateOfFile : undefined);
    const { count } = options;
    const request = create(CreateVmRequestSchema, {
      name: chosenName,
      operationId,
      stopped,
      template: template ?? "",
      spec: vmSpecToMessage(mergeVmDrafts(draft, file?.spec ?? {}, template)),
    });
    await sendMounts(context, file?.spec.files);
    const createVm = async (numbered: CreateVmRequest): Promise<CreateVmResponse> => {
      const vms = context.node.client(VmService);
      return withKnownImage(context, numbered.spec?.image ?? "", () => vms.createVm(numbered));
    };
    if (count !== undefined) return createMany(context, { count, request, options, createVm });
    const operation = { goal: stopped ? "stopped" : "running", verb: "created", options } as const;
    await finishVmOperation(context, operation, CreateVmResponseSchema, await createVm(request));
  },
});

/** Imports the demo image automatically. For other known images, shows the command to import them. */
export async function withKnownImage<T>(context: CommandContext, name: string, create: () => Promise<T>): Promise<T> {
  if (name === "demo") await importDemoImage(context);
  try {
    return await create();
  } catch (error) {
    const failure = fromRpcError(error);
    if (failure.code !== "IMAGE_NOT_FOUND") throw error;
    const { findKnownImage } = await import("../image/known-image.ts");
    // If the catalog cannot be read, the first error is sufficient.
    const image = await findKnownImage(context, name).catch(() => undefined);
    if (image?.disk === undefined) throw error;
    throw new BlixardError("IMAGE_NOT_FOUND", failure.message, {
      hint: `Run \`blixard image import ${name}\` first: it downloads ${image.disk}.`,
    });
  }
}

async function importDemoImage(context: CommandContext): Promise<void> {
  // If this fails, so does the creation, and its error names the VM.
  if (await hasImage(context, "demo").catch(() => true)) return;
  const { findDemoImage } = await import("../image/known-image.ts");
  const { sendImage } = await import("../image/send-image.ts");
  await sendImage(context, { name: "demo", image: findDemoImage(), operationId: context.io.randomHex(16) });
}

async function loadFile(
  { file: path, project: chosen }: Readonly<Record<"file" | "project", string | undefined>>,
  context: CommandContext,
) {
  if (path === undefined) return undefined;
  const { loadFiles } = await import("../../file/read-file.ts");
  const { vmDraftOf } = await import("../../file/file-format.ts");
  const { tables, path: shown } = await loadFiles(path, context, chosen);
  const [table] = tables;
  if (table?.declaration.content.case !== "vm" || tables.length > 1) {
    return usageError(
      `${shown} must declare one VM and nothing else`,
      `Begin it with [[vm]]. For more, use \`blixard apply -f ${path}\`.`,
    );
  }
  const { name, project, content } = table.declaration;
  return { ...content.value, name, project, spec: vmDraftOf(table.values) };
}

/** @throws BlixardError USAGE */
function parseCount(text: string): number {
  const count = wholeNumber(text);
  if (count >= 1 && count <= MAXIMUM_COUNT) return count;
  return usageError(`${count} is not a number of VMs`, `Use 1 to ${MAXIMUM_COUNT}.`);
}

interface CreateMany {
  readonly count: number;
  /** Each VM gets its name and its operation ID with a number, so a repeated command has no further effect. */
  readonly request: CreateVmRequest;
  readonly options: WaitOptions;
  readonly createVm: (request: CreateVmRequest) => Promise<{ readonly vm?: Vm | undefined }>;
}

async function createMany(context: CommandContext, many: CreateMany): Promise<void> {
  const { count, request, options, createVm } = many;
  if (count > 1) refuseSharedValues(request);
  const numbered = (number: number): CreateVmRequest => ({
    ...request,
    name: `${request.name}-${number}`,
    operationId: `${request.operationId}-${number}`,
  });
  // The last name and ID are the longest.
  parseVmName(numbered(count).name);
  parseOperationId(numbered(count).operationId);
  let answered = 0;
  try {
    // An error of the first VM, such as an unknown image, would repeat for all others.
    const first = await createVm(numbered(1));
    await changeSeveralVms(context, {
      goal: request.stopped ? "stopped" : "running",
      verb: "created",
      references: Array.from({ length: count }, (_, index) => numbered(index + 1).name),
      options,
      async call(_name, index) {
        const response = index === 0 ? first : await createVm(numbered(index + 1));
        answered++;
        return response;
      },
    });
  } catch (error) {
    // Without this ID, the names of those that exist would be taken.
    if (context.signal.aborted && answered < count) {
      await context.printer.note(
        `Some VMs may exist. To create the others, repeat the command with --operation-id ${request.operationId}.`,
      );
    }
    throw error;
  }
}

/** @throws BlixardError USAGE if a value can belong to one VM only. Without this check, the other VMs would not start. */
function refuseSharedValues({ spec }: CreateVmRequest): void {
  const network = spec?.network?.kind;
  const port = requestedPorts(spec).find(({ hostPort }) => hostPort !== 0);
  if (port !== undefined) {
    usageError(
      `host port ${port.hostPort} can belong to one VM only, but --count creates several`,
      `Use \`--publish ${port.guestPort}${port.protocol === "udp" ? "/udp" : ""}\`: the node then chooses a free port for each VM.`,
    );
  }
  if (network?.case === "private" && network.value.address !== undefined)
    usageError("--count creates several VMs, and each needs its own address", "Leave out --address.");
  if (network?.case === "bridge" && network.value.macAddress !== "")
    usageError("--count creates several VMs, and each needs its own MAC address", "Leave out --mac-address.");
}
