/**
 * Reads Compose files into one tree, as `docker compose config` does:
 *
 *   each document: long forms and variables ─► include ─► extends ─► merged into the earlier ones ─► profiles
 */
import { basename, dirname, relative, resolve } from "node:path";
import type { YAMLError } from "yaml";
import { messageOf, messageWithHint } from "#base/errors.ts";
import type { Environment } from "#config/paths.ts";
import type { Problem } from "#config/problem.ts";
import { readSmallText } from "#config/text-files.ts";
import type { Position } from "#config/toml-document.ts";
import { parseYamlDocuments, type YamlNode } from "#config/yaml-documents.ts";

import { MAXIMUM_SERVICES } from "#model/stack.ts";
import { readEnvFiles } from "../../vm/env-file.ts";
import { defaultEnvFileIn, type EnvFileChoice, findEnvFiles } from "../find-env-files.ts";
import { withDependencies } from "./dependencies.ts";
import { topKeys } from "./keys.ts";
import { readScalar } from "./scalars.ts";
import { isAddress, type Keys, read, type Reading, section, text as textShape } from "./shapes.ts";
import { interpolateText, plain } from "./text.ts";
import { entriesOf, itemsOf, mergeValues, type Origin, Report, textOf, textsOf, type Value, valueAt } from "./value.ts";

export const MAXIMUM_VALUES = 100_000;
export const MAXIMUM_FILES = 100;

export interface SourceFile {
  /** Messages show it as it is. */
  readonly path: string;
  readonly text: string;
}

export interface ProjectRequest extends EnvFileChoice {
  /** Relative paths begin in the folder of the first one. */
  readonly files: readonly [SourceFile, ...SourceFile[]];
  /** Its `.env` may have named the files, and it overrides the one beside the first file. */
  readonly searchedFolder?: string | undefined;
  readonly profiles: readonly string[];
  /** It overrides every other source of the name. */
  readonly projectName?: string | undefined;
  /** It replaces the folder of the first file. */
  readonly projectDirectory?: string | undefined;
  /** These services count, with those that they need, also if their profiles are not chosen. */
  readonly furtherServices?: readonly string[] | undefined;
}

export interface Project {
  readonly name: string;
  /** A name is chosen if an option, a variable or a further file gives it. */
  readonly nameSource: "folder" | "file" | "chosen";
  readonly directory: string;
  /** It has only the services of the chosen profiles, and the further ones of the request. */
  readonly root: Value;
  /** Has the services and the jobs of all profiles. */
  readonly allServices: ReadonlyMap<string, Value>;
  /** These have no profile, or a chosen one. */
  readonly activeServices: readonly string[];
  /** Those of the shell and of `envFiles`. */
  readonly variables: Environment;
  /** A later one overrides an earlier one. */
  readonly envFiles: readonly string[];
  /** The Compose files that were read, and `envFiles`, as messages show them. */
  readonly paths: readonly string[];
}

interface Scope {
  readonly directory: string;
  readonly variables: Environment;
  /** The files that have led here. */
  readonly includers: readonly string[];
}

const CHARACTERS_PER_VALUE = 64;
const NAME_VARIABLE = "COMPOSE_PROJECT_NAME";
const SECTIONS_WITH_SERVICES = ["services", "jobs"];

/** Never throws because of the files' content. */
export function loadProject(request: ProjectRequest, report: Report): Project {
  const { files, environment } = request;
  const directory = resolve(request.projectDirectory ?? dirname(files[0].path));
  const top: Origin = { place: placeIn(files[0].path, { line: 1, column: 1 }), key: "" };
  const groups = findEnvFiles(request, [request.searchedFolder ?? directory, directory]);
  const envFiles = groups.toReversed().flat();
  // The TOML names these files too, and reading it reports what is wrong with them.
  const variables = groups.reduce((outer, paths) => readVariables(outer, paths, top, new Report()), environment);
  const loader = new Loader(report);
  const given = request.projectName || variables[NAME_VARIABLE];
  const written = given ? undefined : loader.findName(files, { directory, variables, includers: [] });
  const named = given || written?.name;
  const nameSource = named ? (written?.isFixed ? "file" : "chosen") : "folder";
  const name = (named || basename(directory)).toLowerCase().replaceAll(/[^a-z0-9_-]/g, "");
  // All projects with such a name would share their volumes.
  if (!/[a-z0-9]/.test(name))
    report.refuse(top, "the name of the project has no Latin letter and no digit. Give it one, such as `name: shop`.");
  const merged = loader.load(files, { directory, variables: { ...variables, [NAME_VARIABLE]: name }, includers: [] });
  const profiles = request.profiles.length > 0 ? request.profiles : (variables["COMPOSE_PROFILES"] ?? "").split(",");
  const chosen = new Set(profiles.map((profile) => profile.trim()));
  const isActive = (service: Value): boolean => {
    const own = textsOf(service, "profiles");
    return own.length === 0 || chosen.has("*") || own.some((profile) => chosen.has(profile));
  };
  const allServices = new Map(SECTIONS_WITH_SERVICES.flatMap((sectionName) => entriesOf(merged, sectionName)));
  const activeServices = [...allServices].filter(([, service]) => isActive(service)).map(([key]) => key);
  const counting = new Set([...activeServices, ...withDependencies({ allServices }, request.furtherServices ?? [])]);
  const root = mapServices(merged ?? top, (services) => services.filter(([key]) => counting.has(key)));
  reportFates(root, topKeys, report);
  const paths = [...loader.paths, ...envFiles.map(shownPath)];
  return { name, nameSource, directory, root, allServices, activeServices, variables, envFiles, paths };
}

function placeIn(file: string, position: Position) {
  return { kind: "file", file, ...position } as const;
}

function readVariables(outer: Environment, paths: readonly string[], origin: Origin, report: Report): Environment {
  try {
    const context = { directory: ".", environment: outer, warn: (text: string) => report.warn(origin, text) };
    return { ...readEnvFiles(paths.map(shownPath), context), ...outer };
  } catch (error) {
    report.refuse(origin, messageWithHint(error));
    return outer;
  }
}

function shownPath(path: string): string {
  const short = relative(".", path);
  return short.length < path.length ? short : path;
}

type Services = readonly (readonly [string, Value])[];

export function mapServices(root: Value, change: (services: Services, sectionName: string) => Services): Value {
  const entries = new Map(root.entries);
  for (const name of SECTIONS_WITH_SERVICES) {
    const services = valueAt(root, name);
    if (services?.entries) entries.set(name, { ...services, entries: new Map(change([...services.entries], name)) });
  }
  return { ...root, entries };
}

/** Docker's parser needs no space between a quote and a comment. */
function isTolerated({ code, message }: YAMLError): boolean {
  return code === "MISSING_CHAR" && message.startsWith("Comments must be separated");
}

class Loader {
  readonly #report: Report;
  readonly #documents = new Map<string, readonly YamlNode[]>();
  #filesLeft = MAXIMUM_FILES;
  #isTooLarge = false;

  constructor(report: Report) {
    this.#report = report;
  }

  get paths(): Iterable<string> {
    return this.#documents.keys();
  }

  /** Other values may use the name, so it is read before them. The last one counts. It is fixed if no choice can change it. */
  findName(
    files: readonly SourceFile[],
    scope: Scope,
  ): { readonly name: string; readonly isFixed: boolean } | undefined {
    const names = files.flatMap((file, index) =>
      this.#parse(file).map((document) => {
        const node = document.kind === "map" ? document.entries.get("name")?.node : undefined;
        const reading = readingOf(file, scope, new Report());
        const name = textOf(node && read(textShape, node, { place: reading.placeAt(node.at), key: "name" }, reading));
        return { name, isFixed: index === 0 && node?.kind === "string" && !node.value.includes("$") };
      }),
    );
    return names.findLast(({ name }) => name !== "");
  }

  /** Returns nothing of a project beyond a limit. What is left of it would only cause further, false problems. */
  load(files: readonly SourceFile[], scope: Scope): Value | undefined {
    const merged = this.#merge(files, scope);
    if (merged !== undefined && !this.#isTooLarge) this.#checkCount(merged);
    return this.#isTooLarge ? undefined : merged;
  }

  #refuseSize(origin: Origin, message: string): undefined {
    this.#isTooLarge = true;
    return this.#report.refuse(origin, message);
  }

  #checkCount(root: Value): void {
    const { length } = SECTIONS_WITH_SERVICES.flatMap((name) => entriesOf(root, name));
    if (length <= MAXIMUM_SERVICES) return;
    const message = `${length} services are too many: a project may have ${MAXIMUM_SERVICES}. Use several projects.`;
    this.#refuseSize(valueAt(root, "services") ?? root, message);
  }

  #merge(files: readonly SourceFile[], scope: Scope): Value | undefined {
    let merged: Value | undefined;
    for (const file of files) {
      for (const own of this.#read(file, scope)) {
        const inner = { ...scope, includers: [...scope.includers, resolve(file.path)] };
        const included = itemsOf(own, "include").flatMap((entry) => this.#include(entry, inner) ?? []);
        const whole = [...included, own].reduce(mergeValues);
        this.#checkCount(whole);
        if (this.#isTooLarge) return undefined;
        merged = mergeValues(merged, this.#extendAll(whole, scope));
      }
    }
    return merged;
  }

  #parse({ path, text }: SourceFile): readonly YamlNode[] {
    return this.#documents.getOrInsertComputed(path, () => {
      const problems: Problem[] = [];
      const place = (position: Position) => placeIn(path, position);
      const source = { place, text: text.replaceAll(/\r\n?/g, "\n"), maximumNodes: MAXIMUM_VALUES };
      const documents = parseYamlDocuments({ ...source, readScalar, isTolerated }, problems);
      for (const problem of problems) this.#report.add(problem);
      return documents;
    });
  }

  #read(file: SourceFile, scope: Scope): readonly Value[] {
    const reading = readingOf(file, scope, this.#report);
    return this.#parse(file).flatMap(
      (document) => read(section(topKeys), document, { place: reading.placeAt(document.at), key: "" }, reading) ?? [],
    );
  }

  #open(path: string, origin: Origin): SourceFile | undefined {
    if (isAddress(path)) return this.#report.refuse(origin, "only local files can be included. Download it first.");
    if (this.#filesLeft-- <= 0)
      return this.#refuseSize(origin, `more than ${MAXIMUM_FILES} files are included or extended. Use fewer.`);
    try {
      return { path: shownPath(path), text: readSmallText(path) };
    } catch (error) {
      return this.#report.refuse(origin, `${shownPath(path)} cannot be read: ${messageOf(error)}`);
    }
  }

  /** An included file has its own folder and its own `.env`. */
  #include(entry: Value, scope: Scope): Value | undefined {
    const paths = textsOf(entry, "path");
    if (paths.some((path) => scope.includers.includes(path)))
      return this.#report.refuse(entry, "the files include each other in a circle");
    const files = paths.flatMap((path) => this.#open(path, entry) ?? []);
    const directory = textOf(entry, "project_directory") || dirname(paths[0] ?? "");
    const named = textsOf(entry, "env_file");
    const envFiles = named.length > 0 ? named : defaultEnvFileIn(directory);
    const variables = readVariables(scope.variables, envFiles, entry, this.#report);
    return this.#merge(files, { ...scope, directory, variables });
  }

  #extendAll(root: Value, scope: Scope): Value {
    const others = new Map<string, Value | undefined>();
    const otherFile = (path: string, origin: Origin) =>
      others.getOrInsertComputed(path, () => {
        const file = this.#open(path, origin);
        const documents = file === undefined ? [] : this.#read(file, { ...scope, directory: dirname(path) });
        return documents.length === 0 ? undefined : documents.reduce(mergeValues);
      });
    const extended = new Map<Value, Value>();
    const begun = new Set<Value>();

    const extend = (service: Value, home: Value, sectionName: string): Value => {
      const reference = valueAt(service, "extends");
      if (reference?.entries === undefined) return service;
      if (begun.has(service) && !extended.has(service))
        return this.#report.refuse(reference, "the services extend each other in a circle") ?? service;
      begun.add(service);
      return extended.getOrInsertComputed(service, () => {
        const [path, name] = [textOf(reference, "file"), textOf(reference, "service")];
        const file = path === "" ? home : otherFile(path, reference);
        if (file === undefined) return service;
        const base = valueAt(file, sectionName, name);
        if (base === undefined) return this.#report.refuse(reference, `there is no service "${name}"`) ?? service;
        const merged = mergeValues(extend(base, file, sectionName), service);
        // A file that includes this one must not resolve it again.
        return { ...merged, entries: new Map(merged.entries?.entries().filter(([key]) => key !== "extends")) };
      });
    };

    let valuesLeft = MAXIMUM_VALUES;
    return mapServices(root, (services, sectionName) => {
      const refuse = (problem: string): Services =>
        this.#refuseSize(valueAt(root, sectionName) ?? root, `${problem}. Use several projects.`) ?? [];
      const result: (readonly [string, Value])[] = [];
      for (const [name, service] of services) {
        const whole = extend(service, root, sectionName);
        valuesLeft -= weightOf(whole);
        if (valuesLeft < 0) return refuse("they are too large with what they extend, and with their variables");
        result.push([name, whole]);
      }
      return result;
    });
  }
}

/** Returns the number of values, of which a long text counts as several. */
function weightOf({ text, items, entries }: Value): number {
  const length = text?.parts.reduce((sum, part) => sum + part.text.length, 0) ?? 0;
  const inner = [...(items ?? entries?.values() ?? [])];
  return inner.reduce((sum, value) => sum + weightOf(value), 1 + Math.floor(length / CHARACTERS_PER_VALUE));
}

function readingOf({ path }: SourceFile, { directory, variables }: Scope, report: Report): Reading {
  return {
    report,
    directory,
    placeAt: (position) => placeIn(path, position),
    interpolate: (template, origin) =>
      interpolateText(template, {
        valueOf: (name) => (Object.hasOwn(variables, name) ? variables[name] : undefined),
        isHidden: (name) => name !== NAME_VARIABLE,
        onUnset: (name) => report.warn(origin, `the variable ${name} is not set, so it stands for an empty text`),
      }),
  };
}

/** It looks at the merged files, because a later file or a profile may have removed a key. */
function reportFates(value: Value, keys: Keys, report: Report): void {
  for (const [name, entry] of entriesOf(value)) {
    const key = Object.hasOwn(keys, name) ? keys[name] : undefined;
    if (key === undefined || !isSet(entry)) continue;
    if (key.fate === "ignored") report.note(entry, `it is ignored. ${key.text}`);
    if (key.fate === "refused") report.refuse(entry, `it cannot be used. ${key.text}`);
    if (key.inner === undefined) continue;
    const members = key.isCollection ? (entry.items ?? entriesOf(entry).map(([, member]) => member)) : [entry];
    for (const member of members) reportFates(member, key.inner, report);
  }
}

function isSet({ text, items, entries }: Value): boolean {
  return text === undefined ? (items?.length ?? entries?.size ?? 0) > 0 : !/^(?:false)?$/.test(plain(text));
}
