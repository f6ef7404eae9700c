/** Writes a loaded project as one Compose file in the long forms, which means the same in any folder and shell. */
import { existsSync } from "node:fs";
import type { JsonObject, JsonValue } from "@bufbuild/protobuf";
import { formatDuration } from "#base/quantity.ts";
import { readEnvFiles } from "../../vm/env-file.ts";
import { serviceKeys, topKeys } from "./keys.ts";
import type { Project } from "./load-project.ts";
import { decimal, duration, flag, integer, type Key, type Keys, mode } from "./shapes.ts";
import { entriesOf, textOf, type Value } from "./value.ts";

/** The reader has made maps of these lists of a service, to merge them. */
const LISTS = ["ports", "volumes", "secrets", "configs", "env_file"];
/** The loader has resolved these, or has added them for the translation. */
const LEFT_OUT = ["include", "version", "extends", "written"];

/** @throws BlixardError USAGE if a file with variables cannot be read */
export function describeProject(project: Project): JsonObject {
  const described = describeSection(project.root, topKeys);
  for (const section of ["services", "jobs"]) {
    for (const [name, service] of entriesOf(project.root, section))
      resolveVariables(project, service, (described[section] as Record<string, JsonObject>)[name] ?? {});
  }
  return Object.assign({ name: project.name }, described, { name: project.name });
}

function describeSection(value: Value, keys: Keys): JsonObject {
  const entries = entriesOf(value).filter(([name]) => !LEFT_OUT.includes(name));
  return Object.fromEntries(
    entries.map(([name, entry]) => {
      const key = Object.hasOwn(keys, name) ? keys[name] : undefined;
      return [name, describeKey(entry, key, keys !== topKeys && LISTS.includes(name))];
    }),
  );
}

function describeKey(value: Value, key: Key | undefined, isList: boolean): JsonValue {
  const inner = key?.inner;
  if (inner === undefined) return value.text === undefined ? describeAny(value) : describeText(textOf(value), key);
  if (key?.isCollection !== true) return describeSection(value, inner);
  const members = entriesOf(value).map(([name, member]) => [name, describeSection(member, inner)] as const);
  if (value.items !== undefined) return value.items.map((item) => describeSection(item, inner));
  if (key === serviceKeys["ports"]) return members.map(([, port]) => describePort(port));
  return isList ? members.map(([, member]) => member) : Object.fromEntries(members);
}

/** The long form wants a number, but the short one can also have a range. */
function describePort({ target, ...others }: JsonObject): JsonObject {
  return { target: Number(target) || (target ?? null), protocol: "tcp", ...others };
}

function describeAny(value: Value): JsonValue {
  if (value.items !== undefined) return value.items.map(describeAny);
  if (value.text !== undefined) return escaped(textOf(value));
  if (value.entries === undefined) return null;
  return Object.fromEntries(entriesOf(value).map(([name, entry]) => [name, describeAny(entry)]));
}

function describeText(text: string, key: Key | undefined): JsonValue {
  if (key?.shape === flag) return text === "true";
  if (key?.shape === integer || key?.shape === decimal) return Number(text);
  if (key?.shape === mode) return text.padStart(4, "0");
  return key?.shape === duration ? formatDuration(Number(text)) : escaped(text);
}

function escaped(text: string): string {
  return text.replaceAll("$", "$$$$");
}

/** As in Compose, `environment` gets the variables of `env_file`, and the values of names without one. */
function resolveVariables({ variables, directory }: Project, service: Value, described: JsonObject): void {
  const files = entriesOf(service, "env_file");
  // Only the translation reads the raw format, so such a service keeps its files.
  const resolvesFiles = files.every(([, file]) => textOf(file, "format") === "");
  const paths = files
    .filter(([path, file]) => textOf(file, "required") !== "false" || existsSync(path))
    .map(([path]) => path);
  const ofFiles = readEnvFiles(resolvesFiles ? paths : [], {
    directory,
    environment: variables,
    warn: () => undefined,
  });
  const own = entriesOf(service, "environment").map(([name, value]) => {
    const outer = Object.hasOwn(variables, name) ? variables[name] : undefined;
    return [name, value.text === undefined ? outer : textOf(value)] as const;
  });
  const all = [...Object.entries(ofFiles), ...own].map(([name, text]) => [
    name,
    text === undefined ? null : escaped(text),
  ]);
  if (resolvesFiles) delete described["env_file"];
  if (all.length > 0) described["environment"] = Object.fromEntries(all);
}
