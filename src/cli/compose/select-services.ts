/**
 * Leaves out of a translated project what an apply is not meant to change. Pure.
 *
 * The whole project is translated all the same, because the services decide together about their VMs and about the rules
 * of their network. Services that share a VM are applied together.
 */
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import type { LoadedFiles, Table } from "../file/read-file.ts";
import { objectName } from "./translate/names.ts";

export interface ServiceSelection {
  readonly services: readonly string[];
  /** These get their images, volumes and secrets, but their VMs, ports and routes stay as they are. */
  readonly prepared?: readonly string[] | undefined;
}

interface Translated {
  readonly prefix: string;
  readonly tables: readonly Table[];
  readonly services: readonly StackService[];
}

const PREPARED_KINDS = ["image", "volume", "secret"];

/** @param described all services of the files, see `describeServices` */
export function selectServices(
  { prefix, tables, services }: Translated,
  described: readonly StackService[],
  { services: chosen, prepared = [] }: ServiceSelection,
): Required<Pick<LoadedFiles, "tables" | "services" | "preparedTables">> {
  const named = (names: readonly string[]) => services.filter(({ name }) => names.includes(name));
  const workloads = new Set(named(chosen).map(({ object }) => object));
  const preparedPaths = new Set(named(prepared).map(({ kind, object }) => pathOf({ kind, name: object })));
  const { applied = [], skipped = [] } = Object.groupBy(services, ({ object }) =>
    workloads.has(object) ? "applied" : "skipped",
  );
  const needed = new Set(
    [
      ...applied.flatMap(objectsOf),
      ...skipped
        .filter(({ kind, object }) => preparedPaths.has(pathOf({ kind, name: object })))
        .flatMap(objectsOf)
        .filter(({ kind }) => PREPARED_KINDS.includes(kind)),
    ].map(pathOf),
  );
  const omitted = new Set(skipped.flatMap(objectsOf).map(pathOf)).difference(needed);
  const absent = new Set(skipped.map(({ object }) => object));
  const pathOfTable = ({ format, declaration }: Table): string => pathOf({ kind: format.kind, name: declaration.name });
  return {
    preparedTables: tables.filter((table) => preparedPaths.has(pathOfTable(table))),
    tables: tables
      .filter((table) => !omitted.has(pathOfTable(table)))
      .map((table) => (absent.size === 0 ? table : withoutWaiting(table, absent))),
    services: described.map(({ name, profiles, image, fingerprint, ...empty }) => {
      const translated = services.find((service) => service.name === name);
      const own = translated ?? { ...empty, object: objectName(prefix, name) };
      return {
        ...own,
        name,
        profiles,
        image,
        fingerprint,
        isSkipped: translated === undefined || skipped.includes(translated),
      };
    }),
  };
}

function objectsOf({ kind, object, objects, volumes }: StackService) {
  return [{ kind, name: object }, ...objects, ...volumes.map(({ name }) => ({ kind: "volume", name }))];
}

function pathOf({ kind, name }: { readonly kind: string; readonly name: string }): string {
  return `${kind}/${name}`;
}

function withoutWaiting(table: Table, absent: ReadonlySet<string>): Table {
  const after = Object.fromEntries(Object.entries(table.declaration.after).filter(([name]) => !absent.has(name)));
  return { ...table, declaration: { ...table.declaration, after } };
}
