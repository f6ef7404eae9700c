/** `blixard KIND create`, `list`, `get`, `update` and `delete`, and `blixard explain KIND`, for every kind. */
import { create, equals } from "@bufbuild/protobuf";
import { ExplainVmResponseSchema } from "#gen/api/blixard/v1/explain_pb.ts";
import { type VmSpec, VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import {
  isProjectKind,
  type Kind,
  type KindMessage,
  nameOf,
  nounOf,
  type ObjectOf,
  type SpecField,
  type SpecOf,
} from "#kinds/kind.ts";
import { callsOf, type ObjectCalls } from "#kinds/object-calls.ts";
import { describeObject } from "#kinds/object-errors.ts";
import { buildSpec, type FieldValue } from "#kinds/spec.ts";
import { MAXIMUM_OWNER_NAME_LENGTH, vmOf } from "#kinds/vm-settings.ts";
import { describeField } from "#model/vm/vm-field-kinds.ts";
import { labelsText } from "#view/labels-text.ts";
import { objectProperties } from "#view/object-texts.ts";
import { explainObject } from "#view/object-timeline.ts";
import { ageText } from "#view/time.ts";
import { referenceText } from "#kinds/secret-references.ts";
import { pagesOf } from "../client/node-connection.ts";
import {
  anyText,
  type Command,
  defineCommand,
  flag,
  optionName,
  type Options,
  repeated,
  textOption,
} from "../command.ts";
import type { CommandContext } from "../context.ts";
import { describeWithoutDefault, fieldOption, readSecretFile } from "../field-options.ts";
import { allProjectsOption, changeOptions, nodeOptions } from "../node-options.ts";
import { type Column, renderProperties } from "../output/table.ts";
import { printable } from "../output/text.ts";
import { timelineLines } from "../output/timeline.ts";
import { usageError } from "../usage-error.ts";
import { labelOption } from "../values.ts";
import { containerCommand } from "../vm/vm-options.ts";
import {
  removalOptions,
  removedVmItems,
  resettableVmFields,
  vmFromOptions,
  vmSettingsOptions,
} from "../vm/vm-settings-options.ts";
import { type WaitOptions, waitOptions } from "../wait.ts";
import { withKnownImage } from "./vm/create.ts";

export const objectCommands = {
  create: createCommand,
  list: listCommand,
  get: getCommand,
  update: updateCommand,
  delete: deleteCommand,
};

/** A command with a sequel has the options for waiting, and leaves the report of the answer to it. */
export interface Sequel {
  readonly description: string;
  readonly examples?: Readonly<Record<string, string>>;
  finish(context: CommandContext, object: ObjectOf, options: Partial<WaitOptions>): Promise<void>;
}

/** Adds what only the nodes know, and the store does not. */
export interface Figures {
  readonly title: string;
  /** Returns the figures by the IDs of the objects. It leaves out those that are not known. */
  read(context: CommandContext, objects: readonly ObjectOf[]): Promise<ReadonlyMap<string, Figure>>;
}

export interface Figure {
  readonly text: string;
  readonly warnings: readonly string[];
}

/** Says where `create` finds settings besides its options. */
interface Sources<T extends KindMessage> {
  /** A required text field that follows the name, instead of being an option. */
  readonly argument: string;
  complete(spec: SpecOf<T>, io: CommandContext["io"]): SpecOf<T>;
  /** Returns what the user must know about the new object. Its secret fields are in the two specs. */
  notes?(object: ObjectOf<T>, typed: SpecOf<T>, completed: SpecOf<T>): readonly string[];
}

function createCommand<T extends KindMessage>(kind: Kind<T>, sequel?: Sequel, sources?: Sources<T>): Command {
  const noun = nounOf(kind.name);
  const argument = kind.fields.find(({ name }) => name === sources?.argument);
  const longest = kind.vm === undefined ? 63 : MAXIMUM_OWNER_NAME_LENGTH;
  return defineCommand({
    summary: `Creates a ${noun}.`,
    ...(sequel && { description: sequel.description }),
    arguments: {
      name: { description: `Name: 1 to ${longest} lower-case letters, digits and '-'.` },
      ...(argument && {
        [propertyOf(argument)]: { description: `${argument.field.summary}.`, optional: argument.isSecret },
      }),
      ...(kind.vm && { command: containerCommand }),
    },
    options: {
      ...specOptions(kind.fields.filter((field) => field !== argument)),
      ...vmSettingsOptions(kind),
      ...secretOptions(kind, argument),
      label: labelOption("Label to add."),
      ...(sequel && waitOptions),
      ...changeOptions,
    },
    examples: kind.examples ?? { [`Create a ${noun}`]: `blixard ${noun} create ${kind.example.join(" ")}` },
    async run(context, words, options) {
      const given: Readonly<Record<string, unknown>> = { ...options, ...words };
      const missing = kind.fields.find(
        (field) => field.isRequired && (given[propertyOf(field)] ?? given[secretPropertyOf(field)]) === undefined,
      );
      if (missing !== undefined) {
        const word = missing === argument ? missing.name.toUpperCase() : `--${optionName(propertyOf(missing))}`;
        usageError(`${word} is required`, `${missing.field.summary}.`);
      }
      const { label, operationId = "" } = options;
      const vm = kind.vm && (await vmFromOptions(given, context));
      const typed = await specOf(context, kind, given, vm);
      const spec = sources?.complete(typed, context.io) ?? typed;
      const request = { name: words.name, labels: label, spec, operationId };
      const object = await withKnownImage(context, vm?.image ?? "", () => connect(context, kind).create(request, {}));
      await (sequel?.finish(context, object, given) ?? report(context, kind, object, "is created"));
      await context.printer.note(...(sources?.notes?.(object as ObjectOf<T>, typed, spec) ?? []));
    },
  });
}

function updateCommand(kind: Kind, sequel?: Sequel): Command {
  const noun = nounOf(kind.name);
  const changeable = kind.fields.filter(({ isChangeable }) => isChangeable);
  // A fixed secret can be given again: by its name, or after a recovery has lost it.
  const settable = kind.fields.filter(({ isChangeable, isSecret }) => isChangeable || isSecret);
  const resettable = new Map(
    changeable.filter(({ isRequired }) => !isRequired).map((field) => [optionName(propertyOf(field)), field.name]),
  );
  for (const [word, field] of resettableVmFields(kind)) resettable.set(word, field);
  const values = [...resettable.keys()];
  const fieldOf = (text: string): string =>
    resettable.get(text) ?? usageError(`--reset: "${text}" is not one of ${values.join(", ")}`);
  const which = kind.vm === undefined ? `One of ${values.join(", ")}` : "Give the name of its option, such as memory";
  const reset = repeated("SETTING", `Return a setting to its default. ${which}.`, anyText, {
    values,
  });
  return defineCommand({
    summary: `Changes a ${noun}.`,
    description: `Settings that are not given stay as they are.${sequel ? ` ${sequel.description}` : ""}`,
    arguments: { name: nameArgument(kind), ...(kind.vm && { command: containerCommand }) },
    options: {
      ...specOptions(settable, describeWithoutDefault),
      ...secretOptions(kind),
      ...vmSettingsOptions(kind, describeWithoutDefault),
      ...(kind.vm && removalOptions),
      ...(values.length > 0 && { reset }),
      ...(resettable.has("protect") && { unprotect: flag("Allow its deletion again.") }),
      label: labelOption("Label to add or replace."),
      removeLabel: repeated("KEY", "Label to remove.", anyText),
      ...(sequel && waitOptions),
      ...changeOptions,
    },
    examples: sequel?.examples ?? { "Add a label": `blixard ${noun} update ${kind.example[0]} --label team=web` },
    async run(context, { name, ...words }, options) {
      const given: Readonly<Record<string, unknown>> = { ...options, ...words };
      const { label, removeLabel: removedLabels, operationId = "" } = options;
      const resetFields = ((given["reset"] ?? []) as readonly string[]).map(fieldOf);
      if (given["unprotect"] === true) resetFields.push("protect");
      resetFields.push(...removedVmItems(given));
      const readVm = async () =>
        resetFields.includes("vm.network") ? undefined : vmOf((await connect(context, kind).get({ name }, {})).spec);
      const vm = kind.vm && (await vmFromOptions(given, context, readVm));
      const hasSetting =
        (vm !== undefined && !equals(VmSpecSchema, vm, create(VmSpecSchema))) ||
        settable.some((field) => (given[propertyOf(field)] ?? given[secretPropertyOf(field)]) !== undefined);
      if (!hasSetting && Object.keys(label).length + removedLabels.length + resetFields.length === 0)
        usageError("there is nothing to change", `\`blixard ${noun} update --help\` shows the settings.`);
      const spec = await specOf(context, kind, options, vm);
      const changes = { labels: label, spec, resetFields, removedLabels };
      const request = { name, ...changes, operationId };
      const object = await connect(context, kind).update(request, {});
      await (sequel?.finish(context, object, given) ?? report(context, kind, object, "is updated"));
    },
  });
}

function deleteCommand(kind: Kind): Command {
  const noun = nounOf(kind.name);
  return defineCommand({
    summary: `Deletes a ${noun} that nothing uses.`,
    arguments: { name: nameArgument(kind) },
    options: changeOptions,
    examples: { [`Delete a ${noun}`]: `blixard ${noun} delete ${kind.example[0]}` },
    async run(context, { name }, { operationId = "" }) {
      const object = await connect(context, kind).delete({ name, operationId }, {});
      await context.printer.outcome(kind.schema, object, `${describeObject(nameOf(kind, object))} is deleted`);
    },
  });
}

function getCommand(kind: Kind, figures?: Figures): Command {
  const noun = nounOf(kind.name);
  return defineCommand({
    summary: `Shows a ${noun}.`,
    arguments: { name: nameArgument(kind) },
    options: nodeOptions,
    examples: { [`Show a ${noun}`]: `blixard ${noun} get ${kind.example[0]}` },
    readOnly: true,
    async run(context, { name }) {
      const object = await connect(context, kind).get({ name }, {});
      const figure = (await figures?.read(context, [object]))?.get(object.metadata.id);
      const warnings = [...(kind.warnings?.(object) ?? []), ...(figure?.warnings ?? [])];
      const properties = objectProperties(kind, object, warnings, [[figures?.title ?? "", figure?.text ?? ""]]);
      await context.printer.message(kind.schema, object, (layout) => renderProperties(properties, layout));
    },
  });
}

function listCommand(kind: Kind, figures?: Figures): Command {
  const noun = nounOf(kind.name);
  return defineCommand({
    summary: `Lists ${nounOf(kind.plural)}.`,
    options: {
      label: labelOption(
        `Show only ${nounOf(kind.plural)} with this label. With several labels, a ${noun} must have all.`,
      ),
      ...(!isProjectKind(kind) && { allProjects: allProjectsOption }),
      quiet: flag("Print only the names, one per line.", { short: "q" }),
      ...nodeOptions,
    },
    examples: { [`List all ${nounOf(kind.plural)}`]: `blixard ${noun} list` },
    readOnly: true,
    async run(context, _arguments, options) {
      const { io, printer } = context;
      const filter = { labels: options.label, allProjects: options.allProjects === true };
      const pages = await pagesOf((page: typeof filter) => connect(context, kind).list(page, {}), filter);
      const items = pages.flatMap((page) => page.items);
      if (options.quiet) return printer.lines(items.map(({ metadata }) => printable(metadata.name)));
      const known = await figures?.read(context, items);
      const columns: readonly Column<ObjectOf>[] = [
        { title: "NAME", value: ({ metadata }) => metadata.name },
        { title: "PROJECT", value: ({ metadata }) => (filter.allProjects ? metadata.project : "") },
        ...kind.columns.map(({ title, text }) => ({ title: title.toUpperCase(), value: text })),
        ...(figures
          ? [
              {
                title: figures.title.toUpperCase(),
                value: ({ metadata }: ObjectOf) => known?.get(metadata.id)?.text ?? "",
              },
            ]
          : []),
        { title: "LABELS", value: ({ metadata }) => labelsText(metadata.labels) },
        { title: "AGE", align: "right", value: ({ metadata }) => ageText(metadata.created?.time, io.now()) },
      ];
      const { output } = kind.methods.list;
      const whenEmpty =
        Object.keys(options.label).length > 0 ? `No ${noun} matches.` : `There are no ${nounOf(kind.plural)}.`;
      await printer.list(output, create(output, { items }), { rows: items, columns, whenEmpty });
    },
  });
}

export function explainCommand(kind: Kind): Command {
  return defineCommand({
    summary: `Shows who created and last changed a ${nounOf(kind.name)}.`,
    arguments: { name: nameArgument(kind) },
    options: nodeOptions,
    examples: { "Who changed it, and when?": `blixard explain ${kind.name} ${kind.example[0]}` },
    readOnly: true,
    async run(context, { name }) {
      const object = await connect(context, kind).get({ name }, {});
      const timeline = create(ExplainVmResponseSchema, explainObject(kind, object));
      await context.printer.message(ExplainVmResponseSchema, timeline, (layout) => timelineLines(timeline, layout));
    },
  });
}

export function connect({ node }: CommandContext, kind: Kind): ObjectCalls {
  return callsOf(kind, node.client(kind.service));
}

export async function report(
  { printer }: CommandContext,
  kind: Kind,
  object: ObjectOf,
  outcome: string,
): Promise<void> {
  await printer.outcome(kind.schema, object, `${describeObject(nameOf(kind, object))} ${outcome}`);
  await printer.warn(...(kind.warnings?.(object) ?? []));
}

export function nameArgument(kind: Kind) {
  return { description: `Name or ID of the ${nounOf(kind.name)}.`, complete: { kind: kind.name } } as const;
}

/** Name of the field's option in camelCase. */
function propertyOf({ name, field }: SpecField): string {
  return `${field.option ?? name.replace(/Bytes$/, "")}${field.isFromFile === true ? "File" : ""}`;
}

/** A field that is named like a kind, or like its second word, is completed with the names of its objects. */
function specOptions(fields: readonly SpecField[], describe = describeField): Options {
  return Object.fromEntries(
    fields.map((each) => {
      const named = allKinds.find(({ name }) => name.split("-").at(-1) === each.name);
      const definition = fieldOption(each.field, describe(each.field));
      return [propertyOf(each), { ...definition, ...(named && { complete: { kind: named.name } }) }];
    }),
  );
}

function secretPropertyOf({ name }: SpecField): string {
  return `${name}Secret`;
}

function secretOptions({ fields, secretPurposes }: Kind, argument?: SpecField): Options {
  const entries = fields.flatMap((each) => {
    const purpose = secretPurposes?.[each.name];
    if (purpose === undefined || each.field.kind !== "text") return [];
    const other = each === argument ? each.name.toUpperCase() : `--${optionName(propertyOf(each))}`;
    const description = `A secret with the purpose ${purpose}, in place of ${other}.`;
    return [[secretPropertyOf(each), textOption("SECRET", description, { complete: { kind: "secret" } })] as const];
  });
  return Object.fromEntries(entries);
}

async function specOf<T extends KindMessage>(
  { io }: CommandContext,
  kind: Kind<T>,
  given: Readonly<Record<string, unknown>>,
  vm: VmSpec | undefined,
): Promise<SpecOf<T>> {
  const values = new Map<SpecField, FieldValue>();
  for (const each of kind.fields) {
    const value = given[propertyOf(each)] as FieldValue;
    const isPath = each.field.isFromFile === true && typeof value === "string";
    const name = optionName(propertyOf(each));
    const secret = given[secretPropertyOf(each)];
    if (secret !== undefined && value !== undefined)
      usageError(`--${name} and --${optionName(secretPropertyOf(each))} exclude each other`);
    if (typeof secret === "string") values.set(each, referenceText({ prefix: "", secret }));
    else values.set(each, isPath ? await readSecretFile(io, name, value, each.field) : value);
  }
  return buildSpec(kind, (field) => values.get(field), vm);
}
