/** Finds the services that a service needs. Pure. */
import { entriesOf, flagOf, itemsOf, textOf, type Value, valueAt } from "./value.ts";

/** Returns the service whose network this one uses, as in `network_mode: service:db`. */
export function networkOwnerOf(value: Value): string | undefined {
  return /^service:(.*)$/.exec(textOf(value, "network_mode"))?.[1];
}

/** Returns their names, each with the value that names it. */
export function dependenciesOf(service: Value): ReadonlyMap<string, Value> {
  const owner = networkOwnerOf(service);
  const implied = [...itemsOf(service, "links"), ...itemsOf(service, "volumes_from")]
    .map((item) => [textOf(item).split(":", 1)[0] ?? "", item] as const)
    .filter(([name]) => name !== "container");
  const shared = owner === undefined ? [] : [[owner, valueAt(service, "network_mode") ?? service] as const];
  return new Map([...implied, ...shared, ...entriesOf(service, "depends_on")]);
}

/** Returns those of the names that the project has, and all that they need, each after what it needs. */
export function withDependencies(
  { allServices }: { readonly allServices: ReadonlyMap<string, Value> },
  names: Iterable<string>,
): readonly string[] {
  const [seen, ordered] = [new Set<string>(), [] as string[]];
  function visit(name: string): void {
    const service = allServices.get(name);
    if (service === undefined || seen.has(name)) return;
    seen.add(name);
    for (const needed of dependenciesOf(service).keys()) visit(needed);
    ordered.push(name);
  }
  for (const name of names) visit(name);
  return ordered;
}

/** Returns the names, and the services that restart with them because their `depends_on` has `restart: true`. */
export function withRestartingDependents(
  services: readonly (readonly [name: string, service: Value])[],
  names: Iterable<string>,
): readonly string[] {
  const found = new Set(names);
  for (const name of found)
    for (const [other, service] of services)
      if (flagOf(service, "depends_on", name, "restart") === true) found.add(other);
  return [...found];
}
