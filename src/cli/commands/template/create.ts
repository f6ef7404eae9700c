/** `blixard template create` */
import { CreateTemplateResponseSchema, TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { anyText, defineCommand, option, type Options } from "../../command.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";
import { durationMs } from "../../values.ts";
import { containerCommand, vmDraftFromOptions, vmSpecOptions } from "../../vm/vm-options.ts";
import { waitForAnswer } from "../../wait.ts";
import { bootText } from "#view/image-texts.ts";
import { withSourceVm } from "./source-vm.ts";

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
  "user",
  "constraint",
  "guestTelemetry",
]);

export const templateCreate = defineCommand({
  description:
    "The template has the guest's memory, devices and disk. VMs that are created from the template continue where it was, in a fraction of the time of a boot, and share its memory. Each has its own name, addresses, clock and random numbers before its first program continues. With --vm, a running guest is saved: it is paused for about a second. With --image, a VM is created for this, saved when it is ready, and deleted.",
  arguments: {
    name: { description: "Name of the template: lower-case letters, digits, '-', '_' and '.'." },
    command: containerCommand,
  },
  options: {
    vm: option("VM", "Running VM to save.", anyText, { complete: "vm" }),
    after: option(
      "COMMAND",
      "With --image: save the guest when this shell command succeeds in it (default: when the guest is ready).",
      anyText,
    ),
    timeout: option("DURATION", "With --image: maximum time until the guest is ready (default: 10m).", durationMs),
    ...sourceOptions,
    operationId: operationIdOption,
    ...nodeOptions,
  },
  examples: [
    { command: "blixard template create web-ready --vm web", explanation: "Save the running VM web as a template" },
    {
      command:
        "blixard template create web-ready --image debian --memory 1GiB --ssh-key ~/.ssh/id_ed25519.pub --after 'systemctl is-active nginx'",
      explanation: "Save a guest as soon as its web server runs",
    },
  ],
  run: async (context, { name, command }, { vm, after, timeout, ...options }) => {
    const { io, node, printer, trace } = context;
    const draft = vmDraftFromOptions({ ...options, command }, io.environment);
    const hasSettings =
      command.length > 0 || Object.entries(options).some(([key, value]) => key in sourceOptions && isGiven(value));
    if (vm === undefined && draft.image === undefined)
      usageError("there is no guest to save", "Write `blixard template create NAME --vm VM`, or --image IMAGE.");
    if (vm !== undefined && (after !== undefined || hasSettings))
      usageError("a running VM has its settings already", "Use --vm without --image, --after and settings of a VM.");
    trace.setAttribute("blixard.image.name", name);
    const templates = await node.client(TemplateService);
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
    await printer.message(CreateTemplateResponseSchema, response, () => {
      const { template } = response;
      if (template === undefined) return [];
      const size = approximateSize(Number(template.sizeBytes));
      return [printable(`${name} is saved: ${size}. Its VMs do without a boot of ${bootText(template)}.`)];
    });
  },
});

function pick(options: Options, names: readonly string[]): Options {
  return Object.fromEntries(Object.entries(options).filter(([name]) => names.includes(name)));
}

function isGiven(value: unknown): boolean {
  return Array.isArray(value) ? value.length > 0 : value !== undefined && value !== false;
}
