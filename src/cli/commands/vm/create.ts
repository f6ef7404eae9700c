/** `blixard vm create` */
import { create } from "@bufbuild/protobuf";
import {
  type CreateVmRequest,
  CreateVmRequestSchema,
  type CreateVmResponse,
  CreateVmResponseSchema,
  VmService,
} from "#gen/api/blixard/v1/vm_pb.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { BlixardError } from "#base/errors.ts";
import { parseVmName } from "#model/names.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { anyText, defineCommand, flag, option } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import type { CommandContext } from "../../context.ts";
import { mergeVmDrafts } from "../../vm/vm-draft.ts";
import { containerCommand, vmDraftFromOptions, vmSpecOptions } from "../../vm/vm-options.ts";
import { hasImage } from "../image/has-image.ts";
import { createMany, parseCount } from "./create-many.ts";
import { operationOptions, finishVmOperation } from "./vm-operation.ts";

const createOptions = {
  file: option(
    "FILE",
    "File with one [[vm]], as for `blixard apply`, or `-` for standard input. Options on the command line override it.",
    anyText,
    {
      short: "f",
      complete: "file",
    },
  ),
  ...vmSpecOptions,
  template: option("TEMPLATE", "Template whose guest the VM continues, instead of an image.", anyText, {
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
  examples: [
    {
      command: "blixard vm create web --image demo --publish 8080:80 --wait",
      explanation: "Create a microVM and forward host port 8080 to it",
    },
    {
      command: "blixard vm create db --image debian --vcpus 2 --memory 1GiB --disk name=data,size=10GiB,persistent",
      explanation: "Create a VM with a persistent disk",
    },
    {
      command: "blixard vm create web --image app --env GREETING=hello -- serve --port 80",
      explanation: "Create a VM from a container image, with an environment variable and a command",
    },
    {
      command: "blixard vm create job --template web-ready --wait",
      explanation: "Create a VM that continues where a saved guest was",
    },
    {
      command: "blixard vm create job --template web-ready --count 50 --wait",
      explanation: "Create the VMs job-1 to job-50",
    },
    {
      command: "blixard vm create -f vm.toml --label tier=web",
      explanation: "Create a VM from a file and add a label",
    },
  ],
  run: async (given, { name, command }, options) => {
    const { io, trace, signal } = given;
    const file = await loadFile(options.file, given);
    await using node = file?.project && options.project === undefined ? given.node.inProject(file.project) : undefined;
    const context = { ...given, node: node ?? given.node };
    const chosenName = name ?? file?.name;
    if (chosenName === undefined)
      usageError("the VM needs a name", "Write `blixard vm create NAME …`, or `name = …` in the file.");
    // A wrong name must fail before the demo image is imported.
    parseVmName(chosenName);
    const operationId = options.operationId ?? io.randomHex(16);
    trace.setAttribute("blixard.vm.name", chosenName);
    trace.setAttribute("blixard.operation.id", operationId);
    const stopped = options.stopped || file?.stopped === true;
    const draft = vmDraftFromOptions({ ...options, command }, io.environment);
    const template = options.template ?? (draft.image === undefined ? file?.template : undefined);
    const count = options.count ?? file?.count;
    const request = create(CreateVmRequestSchema, {
      name: chosenName,
      operationId,
      stopped,
      template: template ?? "",
      spec: vmSpecToMessage(mergeVmDrafts(draft, file?.spec ?? {}, template)),
    });
    const createVm = async (numbered: CreateVmRequest): Promise<CreateVmResponse> => {
      const vms = await context.node.client(VmService);
      return withKnownImage(context, numbered.spec?.image ?? "", () => vms.createVm(numbered, { signal }));
    };
    if (count !== undefined) {
      await createMany(context, { count, request, options, createVm });
      return;
    }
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
  const [{ findDemoImage }, { sendImage }] = await Promise.all([
    import("../image/known-image.ts"),
    import("../image/send-image.ts"),
  ]);
  await sendImage(context, { name: "demo", image: findDemoImage(), operationId: context.io.randomHex(16) });
}

async function loadFile(path: string | undefined, context: CommandContext) {
  if (path === undefined) return undefined;
  const [{ loadFiles }, { vmDraftOf }] = await Promise.all([
    import("../../file/read-file.ts"),
    import("../../file/file-format.ts"),
  ]);
  const { tables, path: shown } = await loadFiles(path, context);
  const [table] = tables;
  if (table?.declaration.content.case !== "vm" || tables.length > 1) {
    return usageError(
      `${shown} must declare one VM and nothing else`,
      `Begin it with [[vm]]. For more, use \`blixard apply -f ${path}\`.`,
    );
  }
  const { name, project, content } = table.declaration;
  const { template, count, stopped } = content.value;
  return {
    name: name || undefined,
    project,
    template: template || undefined,
    count: count || undefined,
    stopped,
    spec: vmDraftOf(table.values),
  };
}
