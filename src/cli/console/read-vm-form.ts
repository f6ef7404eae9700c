/**
 * Reads the console's form with the options of `vm create`. It never reads this machine's files or variables. Pure.
 *
 * Because the options are shared, the form and the command that it shows cannot differ, and new options appear by
 * themselves.
 */
import { create, toJson } from "@bufbuild/protobuf";
import { CreateVmRequestSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { quoteWordsForShell } from "#base/shell-words.ts";
import { parseImageName, parseVmName } from "#model/names.ts";
import { parseSshKeys } from "#model/vm/cloud-init.ts";
import { defaultText } from "#model/vm/vm-field-kinds.ts";
import { vmFieldEntries, type VmFieldName, vmFields } from "#model/vm/vm-fields.ts";
import type { FormInput, FormReading, FormValues } from "#web/vm-form.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { anyText, flag, option, type OptionDefinition, optionName, repeated, textOption } from "../command.ts";
import { usageError } from "../usage-error.ts";
import { variableOf } from "../values.ts";
import { mergeVmDrafts } from "../vm/vm-draft.ts";
import { optionsOfField, vmDraftFromOptions } from "../vm/vm-options.ts";

interface Entry {
  readonly input: FormInput;
  readonly definition: OptionDefinition;
  readonly field: VmFieldName | undefined;
}

/** The form defines these itself: they are not fields of a VM, or their options would read a file or a variable. */
const ownDefinitions: Readonly<Record<string, OptionDefinition>> = {
  name: option("web-1", "Lower-case letters, digits and '-'.", parseVmName),
  command: repeated("WORD", `${vmFields.command.summary}.`, anyText),
  userData: textOption("#cloud-config", `${vmFields.userData.summary}.`),
  sshKey: repeated("ssh-ed25519 AAAA…", `${vmFields.sshKeys.summary}.`, (key) => parseSshKeys([key], "sshKeys")),
  env: repeated("NAME=VALUE", `${vmFields.environment.summary}.`, (text) =>
    text.includes("=") ? variableOf(text) : usageError("a variable needs a value", "Write NAME=VALUE."),
  ),
  template: option("TEMPLATE", "Template whose guest the VM continues, instead of an image.", parseImageName),
  stopped: flag("Create the VM without starting it."),
};

const LONGEST_PLACEHOLDER = 20;

/** The titles of options that are not a whole field. */
const titles: Readonly<Record<string, string>> = {
  name: "Name",
  template: "Template",
  stopped: "Do not start it",
  publish: "Published ports",
  egress: "Egress",
  egressRange: "Egress ranges",
  address: "Fixed address",
  macAddress: "MAC address",
};

/** The form never reads a file of this machine, so it lacks the other options that do. */
const entries: readonly Entry[] = [
  entryOf("name", undefined, undefined),
  entryOf("template", undefined, undefined),
  ...vmFieldEntries.flatMap(([field]) =>
    field === "command"
      ? entryOf(field, undefined, field)
      : optionsOfField(field)
          .filter(([name, { complete }]) => complete !== "file" || name in ownDefinitions)
          .map(([name, definition]) => entryOf(name, definition, field)),
  ),
  entryOf("stopped", undefined, undefined),
];

function entryOf(name: string, ofCommand: OptionDefinition | undefined, field: VmFieldName | undefined): Entry {
  const definition = ownDefinitions[name] ?? ofCommand;
  if (definition === undefined) throw new Error(`the form has no definition for ${name}`);
  const { description, placeholder = "", values = [] } = definition;
  const title = titles[name] ?? (field === undefined ? name : vmFields[field].title);
  // An empty input means the default, so that says more than the format. A word such as SIZE says nothing.
  const isWholeField = definition === ofCommand && field !== undefined && field !== "network";
  const usual = isWholeField ? defaultText(vmFields[field]) : "";
  const shortDefault = usual.length <= LONGEST_PLACEHOLDER ? usual : "";
  const format = /^[A-Z]+$/.test(placeholder) ? "" : placeholder;
  const control = controlOf(name, definition);
  const input = { name, title, description, placeholder: shortDefault || format, control, choices: values };
  return { input, definition, field };
}

function controlOf(name: string, { placeholder, repeatable, values }: OptionDefinition): FormInput["control"] {
  if (name === "userData") return "document";
  if (placeholder === undefined) return "flag";
  if (repeatable) return "lines";
  return values === undefined || name === "network" ? "text" : "choice";
}

/** @param values with `project`, if the command needs that option */
export function readVmForm(values: FormValues): FormReading {
  const problems: Record<string, string> = {};
  function attempt<T>(name: string, read: () => T): T | undefined {
    try {
      return read();
    } catch (error) {
      if (!(error instanceof BlixardError)) throw error;
      problems[name] ??= `${error.message}. ${error.hint ?? ""}`.trim();
      return undefined;
    }
  }

  const given = new Map(entries.map(({ input }) => [input.name, textsOf(input, values[input.name] ?? "")]));
  const options = Object.fromEntries(
    entries.map(({ input: { name }, definition }) => [
      name,
      attempt(name, () => definition.parse(given.get(name) ?? [])),
    ]),
  );
  const { name, template, stopped } = options as { name?: string; template?: string; stopped?: boolean };
  if (name === undefined) problems["name"] ??= "the VM needs a name.";
  if (given.get("image")?.length === given.get("template")?.length)
    problems["image"] ??= "the VM needs either an image or a template.";
  const draft = attempt("program", () => vmDraftFromOptions(options, {})) ?? {};
  // The node would refuse these, too, but could not say at which input.
  for (const { input, field } of entries) {
    if (field === undefined || field === "network" || draft[field] === undefined) continue;
    attempt(input.name, () => vmFields[field].parse(draft[field], field));
  }
  const spec = Object.keys(problems).length > 0 ? undefined : attempt("", () => mergeVmDrafts(draft, {}, template));
  const reading = { inputs: entries.map(({ input }) => input), command: commandOf(given, values["project"]), problems };
  if (spec === undefined) return reading;
  const request = {
    name: name ?? "",
    template: template ?? "",
    stopped: stopped ?? false,
    spec: vmSpecToMessage(spec),
  };
  return { ...reading, request: toJson(CreateVmRequestSchema, create(CreateVmRequestSchema, request)) };
}

/** The values as the command line would have them. */
function textsOf({ control }: FormInput, text: string): readonly string[] {
  if (text.trim() === "") return [];
  // The command drops the last line break of a file, too.
  if (control === "document") return [text.replace(/\r?\n$/, "")];
  return control === "lines" ? text.split("\n").flatMap((line) => line.trim() || []) : [text.trim()];
}

function commandOf(given: ReadonlyMap<string, readonly string[]>, project = ""): string {
  const options = entries.flatMap(({ input: { name, control } }) => {
    const word = `--${optionName(name)}`;
    return (name === "name" || name === "command" ? [] : (given.get(name) ?? [])).flatMap((text) => {
      if (control === "flag") return [word];
      if (control === "document") return [word, "-"];
      return text.startsWith("-") ? [`${word}=${text}`] : [word, text];
    });
  });
  const [name = "NAME"] = given.get("name") ?? [];
  const command = given.get("command") ?? [];
  const [userData] = given.get("userData") ?? [];
  const line = quoteWordsForShell([
    "blixard",
    "vm",
    "create",
    name,
    ...options,
    ...(project === "" ? [] : ["--project", project]),
    ...(command.length === 0 ? [] : ["--", ...command]),
  ]);
  if (userData === undefined) return line;
  const lines = new Set(userData.split(/\r?\n/));
  let end = "EOF";
  for (let number = 2; lines.has(end); number++) end = `EOF${number}`;
  return `${line} <<'${end}'\n${userData}\n${end}`;
}
