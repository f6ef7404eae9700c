/** What all steps of a translation share: the project, the report, and the tables that they add. */
import { dirname, isAbsolute, relative, resolve, sep } from "node:path";
import type { Image } from "#gen/api/blixard/v1/image_pb.ts";
import type { Stack } from "#gen/api/blixard/v1/stack_pb.ts";
import { MAXIMUM_SUBSTITUTIONS } from "#config/read-section.ts";
import { escapeReferences } from "#model/applied.ts";
import type { PortUses } from "#gen/api/blixard/v1/apply_pb.ts";
import { tableFormats } from "../../file/file-format.ts";
import type { Project } from "../read/load-project.ts";
import { EXTENSION } from "../read/shapes.ts";
import { type Part, plain, type Text } from "../read/text.ts";
import { entriesOf, type Origin, type Report, textOf, type Value, valueAt } from "../read/value.ts";
import { prefixOf } from "./names.ts";
import { type Item, Table } from "./tables.ts";
import type { InnerFolder } from "../../file/read-file.ts";
import type { StoredVolume } from "./volume-names.ts";

export interface TranslationOptions {
  /** The TOML is for people, so it can name only variables that exist. */
  readonly isPrinted: boolean;
  /** As in Compose, egress also reaches the LAN. That needs a right. */
  readonly reachesLan: boolean;
  /** The folders that each `[[image]]` declares with `VOLUME`. Only a command that reads the images knows them. */
  readonly imageVolumes?: ReadonlyMap<string, readonly string[]> | undefined;
  /** These have a `HEALTHCHECK`. The same commands know that. */
  readonly checkedImages?: ReadonlySet<string> | undefined;
  /** The cluster does not know them yet. */
  readonly refusesCheckTimes?: boolean | undefined;
  /** The command reads the images of the services that it applies, and then translates again. */
  readonly readsImages?: boolean | undefined;
  /** The cluster has this stack of the project now. */
  readonly stack?: Stack | undefined;
  /** Only these services are applied, with those that share their VMs. Default: all. */
  readonly appliedServices?: readonly string[] | undefined;
  /** Its project has these volumes. */
  readonly volumes?: readonly Omit<StoredVolume, "isOfStack">[] | undefined;
  /** Its project has these images. */
  readonly images?: readonly Pick<Image, "name" | "source">[] | undefined;
  /** See `ListStacksResponse.substitutes`. */
  readonly substitutes?: Readonly<Record<string, string>> | undefined;
  /** These say who has the published ports in the cluster. Default: routes listen at 80 and 443, and no VM has a port. */
  readonly portUses?: PortUses | undefined;
}

interface ObjectOfService {
  readonly kind: string;
  readonly name: string;
}

export class Translation {
  readonly project: Project;
  readonly report: Report;
  readonly options: TranslationOptions;
  readonly prefix: string;
  /** The project's `x-blixard`. */
  readonly settings: Value | undefined;
  /** The TOML names these besides the project's variables. */
  readonly madeVariables = new Map<string, string>();
  /** The file is valid only if an image declares a folder with `VOLUME`. */
  needsImageVolumes = false;
  /** See `ListStacksRequest.addresses`. */
  readonly addresses = new Set<string>();
  readonly #objects = new Map<string, Map<string, ObjectOfService>>();
  readonly innerFolders: InnerFolder[] = [];
  /** See `StackService.writableFiles`. The keys are the names of services. */
  readonly writableFiles = new Map<string, string[]>();
  readonly #tables = new Map<string, { readonly kind: string; readonly identity: string; readonly table: Table }>();

  constructor(project: Project, report: Report, options: TranslationOptions) {
    this.project = project;
    this.report = report;
    this.options = options;
    this.prefix = prefixOf(project.name);
    this.settings = valueAt(project.root, EXTENSION);
  }

  tablesOf(kind: string): readonly Table[] {
    return [...this.#tables.values()].filter((each) => each.kind === kind).map(({ table }) => table);
  }

  /**
   * Returns the table that an earlier call with the same identity has added, or else a new one.
   * @param identity says what the table stands for, because two names of a file can become the same one here
   */
  declare(kind: string, name: string, origin: Origin, identity = origin.key): Table {
    const entry = this.#tables.getOrInsertComputed(`${kind} ${name}`, () => ({
      kind,
      identity,
      table: new Table(origin, { name }),
    }));
    if (entry.identity !== identity)
      this.report.refuse(
        origin,
        `its ${kind} would be named ${name}, like that of ${entry.table.origin.key}. Rename one.`,
      );
    return entry.table;
  }

  /** Records that the object exists because of a key of the service. */
  attribute(service: string, kind: string, name: string): void {
    this.#objects.getOrInsertComputed(service, () => new Map()).set(`${kind} ${name}`, { kind, name });
  }

  objectsOf(service: string): readonly ObjectOfService[] {
    return [...(this.#objects.get(service)?.values() ?? [])];
  }

  /** Returns the port or the host name that a second stack of the application has in place of this address. */
  substituteFor(address: string): string | undefined {
    this.addresses.add(address);
    const { substitutes = {} } = this.options;
    return Object.hasOwn(substitutes, address) ? substitutes[address] : undefined;
  }

  /** A relative path stays valid in another checkout. One that leaves the project's surroundings stays absolute. */
  pathOf(absolute: string): string {
    const path = relative(this.project.directory, absolute).replaceAll(sep, "/");
    const base = resolve(this.project.directory, /^(?:\.\.(?:\/|$))*/.exec(path)?.[0] ?? "");
    if (isAbsolute(path) || base === dirname(base)) return absolute;
    return path === "" ? "." : /^\.\.(?:\/|$)/.test(path) ? path : `./${path}`;
  }

  /** Writes the parts from variables as references, which plans and exports do not show. */
  hidden(text: Text, origin: Origin): Item {
    const parts = text.parts.filter((part) => part.text !== "");
    const fromVariables = parts.filter(({ variable }) => variable !== undefined);
    if (fromVariables.length === 0) return plain(text);
    const isWhole = ({ variable = "", text: value }: Part): boolean => this.project.variables[variable] === value;
    const pieces = parts
      .map((part) => (part.variable === undefined ? part.text : "\0"))
      .join("")
      .split("\0");
    // Such text would change the meaning of the reference after it.
    const isAmbiguous = pieces.slice(0, -1).some((piece) => /\$$|\$\{(?:env|file):[^}]*$/.test(piece));
    if (fromVariables.every(isWhole) && fromVariables.length <= MAXIMUM_SUBSTITUTIONS && !isAmbiguous) {
      const references = fromVariables.map(({ variable }) => `\${env:${variable}}`);
      return { written: pieces.map((piece, index) => escapeReferences(piece) + (references[index] ?? "")).join("") };
    }
    if (this.options.isPrinted) {
      this.report.note(origin, "no reference can stand for this value, so the output shows what a variable has");
      return plain(text);
    }
    const name = `COMPOSE_VALUE_${this.madeVariables.size + 1}`;
    this.madeVariables.set(name, plain(text));
    return { written: `\${env:${name}}` };
  }

  /** Gives the table keys of TOML that the user has written in `x-blixard`. Reading the TOML validates them. */
  passOn(kind: string, table: Table, entries: Iterable<readonly [string, Value]>): void {
    const keys = tableFormats.find((format) => format.kind === kind)?.keys;
    for (const [name, value] of entries) {
      const type = keys?.find((key) => key.name === name)?.schema["type"];
      const isBare = ["integer", "number", "boolean"].some((bare) => bare === type);
      const bare = isBare ? /^(?:true|false|\d+(?:\.\d+)?)$/.exec(textOf(value))?.[0] : undefined;
      table.set(name, bare === undefined ? this.#itemOf(value) : (JSON.parse(bare) as Item), value);
    }
  }

  #itemOf(value: Value): Item {
    if (value.items !== undefined) return value.items.map((item) => this.#itemOf(item));
    if (value.text !== undefined) return this.hidden(value.text, value);
    return new Map(entriesOf(value).map(([name, inner]) => [name, this.#itemOf(inner)]));
  }
}
