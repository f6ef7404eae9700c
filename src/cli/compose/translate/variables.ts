/** The variables, secrets and configs of a service. */
import { readFileSync, statSync } from "node:fs";
import { posix } from "node:path";
import { isUtf8 } from "node:buffer";
import { messageOf } from "#base/errors.ts";
import { MAXIMUM_SUBSTITUTE_BYTES, readSmallText } from "#config/text-files.ts";
import { entriesOf, flagOf, type Origin, textOf, type Value, valueAt } from "../read/value.ts";
import { inspectPath } from "./local-paths.ts";
import { externalNameOf, type Mount } from "./mounts.ts";
import { objectName } from "./names.ts";
import type { Service } from "./services.ts";
import type { Item, Table } from "./tables.ts";
import type { Translation } from "./translation.ts";

export interface Variable {
  readonly name: string;
  readonly item: Item;
  readonly origin: Origin;
}

/** A name without a value has that of the project's variable, and is left out if there is none. */
export function variablesOf(translation: Translation, pairs: Value | undefined): readonly Variable[] {
  return entriesOf(pairs).flatMap(([name, origin]) => {
    const item =
      origin.text === undefined ? itemOfVariable(translation, name, origin) : translation.hidden(origin.text, origin);
    return item === undefined ? [] : { name, item, origin };
  });
}

function itemOfVariable(translation: Translation, variable: string, origin: Origin): Item | undefined {
  const { variables } = translation.project;
  const text = Object.hasOwn(variables, variable) ? variables[variable] : undefined;
  return text === undefined ? undefined : translation.hidden({ parts: [{ text, variable }] }, origin);
}

export function addVariables(translation: Translation, service: Value, table: Table): void {
  const files = entriesOf(service, "env_file").filter(
    ([path, file]) => flagOf(file, "required") !== false || inspectPath(path) !== "missing",
  );
  const { raw = [], usual = [] } = Object.groupBy(files, ([, file]) =>
    textOf(file, "format") === "raw" ? "raw" : "usual",
  );
  table.set(
    "env_file",
    usual.map(([path]) => translation.pathOf(path)),
    valueAt(service, "env_file"),
  );
  const environment = valueAt(service, "environment");
  for (const { name, item, origin } of [
    ...raw.flatMap(([path, file]) => readRawFile(translation, path, file)),
    ...variablesOf(translation, environment),
  ]) {
    table.child("environment", environment).put(name, item, origin);
  }
}

/** Quotes and dollar signs in such a file are a part of the value. */
function readRawFile(translation: Translation, path: string, origin: Origin): readonly Variable[] {
  try {
    return Array.from(readSmallText(path).matchAll(/^[ \t]*([^#=\s][^=\s]*)(?:=(.*))?$/gm)).flatMap(
      ([, name = "", text]) => {
        const item =
          text === undefined
            ? itemOfVariable(translation, name, origin)
            : translation.hidden({ parts: [{ text, variable: "" }] }, origin);
        return item === undefined ? [] : { name, item, origin };
      },
    );
  } catch (error) {
    return translation.report.refuse(origin, `${translation.pathOf(path)} cannot be read: ${messageOf(error)}`) ?? [];
  }
}

export interface Grants {
  readonly files: readonly Mount[];
  /** `PATH=MODE` each. */
  readonly modes: readonly string[];
}

const FOLDERS = { secrets: "/run/secrets", configs: "/" };

/** Declares the secrets, and gives them to the table. */
export function addGrants(
  translation: Translation,
  { name: serviceName, value: service }: Service,
  table: Table,
): Grants {
  const files: Mount[] = [];
  const modes: string[] = [];
  for (const [section, folder] of Object.entries(FOLDERS)) {
    for (const [target, origin] of entriesOf(service, section)) {
      const key = textOf(origin, "source");
      const declared = valueAt(translation.project.root, section, key);
      const [path, file] = [posix.resolve(folder, target), textOf(declared, "file")];
      if (declared === undefined) {
        translation.report.refuse(origin, `there is no "${key}". Add it to the top-level "${section}".`);
      } else if (file !== "" && (section === "configs" || needsMount(file))) {
        files.push({ kind: "files", path, origin, source: translation.pathOf(file), isReadOnly: true });
      } else {
        const external = externalNameOf(declared, key);
        const name =
          external === undefined
            ? objectName(translation.prefix, key, ...(section === "configs" ? ["config"] : []))
            : objectName(external);
        if (external === undefined) {
          declareSecret(translation, name, declared);
          translation.attribute(serviceName, "secret", name);
        }
        table.set("secrets", new Map([[path, name]]), origin);
        const mode = textOf(origin, "mode") || (section === "configs" ? "444" : "");
        if (mode !== "") modes.push(`${path}=${mode.padStart(3, "0").slice(-3)}`);
      }
    }
  }
  return { files, modes };
}

/** A reference to a file can only stand for a short text. The content of a mounted file is encrypted too. */
function needsMount(path: string): boolean {
  const kind = inspectPath(path);
  if (kind !== "file") return kind !== "missing";
  return textOfSecret(path) === undefined;
}

function textOfSecret(path: string): string | undefined {
  try {
    const bytes = statSync(path).size > MAXIMUM_SUBSTITUTE_BYTES || path.includes("}") ? undefined : readFileSync(path);
    return bytes !== undefined && isUtf8(bytes) && /^[^\uFEFF\r\n]/.test(bytes.toString())
      ? bytes.toString()
      : undefined;
  } catch {
    return undefined;
  }
}

function declareSecret(translation: Translation, name: string, declared: Value): void {
  const [file, variable, content] = [
    textOf(declared, "file"),
    textOf(declared, "environment"),
    valueAt(declared, "content"),
  ];
  const text = file === "" ? undefined : textOfSecret(file);
  // A reference leaves out the final line break, which the program gets in Docker.
  const fromFile = text && { written: `\${file:${translation.pathOf(file)}}${/\r?\n$/.exec(text)?.[0] ?? ""}` };
  const value =
    fromFile ??
    (content?.text ? translation.hidden(content.text, content) : itemOfVariable(translation, variable, declared));
  translation.declare("secret", name, declared).set("value", value);
  if (!value)
    translation.report.note(
      declared,
      `it has no value here, so the cluster must have it: \`blixard secret create ${name}\``,
    );
}
