/** The services of a project, with what they wait for and whether they keep running. Pure. */
import { dependenciesOf } from "../read/dependencies.ts";
import { EXTENSION } from "../read/shapes.ts";
import { entriesOf, flagOf, itemsOf, numberOf, type Origin, textOf, type Value, valueAt } from "../read/value.ts";
import type { Translation } from "./translation.ts";

export type Condition = "started" | "ready" | "completed";

export interface Dependency {
  readonly name: string;
  readonly condition: Condition;
  readonly origin: Origin;
}

export interface Service {
  readonly name: string;
  readonly value: Value;
  /** Its `x-blixard`. */
  readonly settings: Value | undefined;
  /** A task runs to its end in an apply. A triggered one runs on a schedule or on demand. */
  readonly role: "server" | "task" | "triggered";
  /** Compose does not say whether a server ends by itself, as one that creates a bucket does. These are the signs. */
  readonly lifetime: "lasts" | "may end" | "unknown";
  readonly dependencies: readonly Dependency[];
  /** Another service waits until its check passes. */
  readonly mustBeHealthy: boolean;
  readonly count: number | undefined;
}

const CONDITIONS: Readonly<Record<string, Condition>> = {
  service_healthy: "ready",
  service_completed_successfully: "completed",
};

export function readServices(translation: Translation): readonly Service[] {
  const { project, report } = translation;
  const declared = [...entriesOf(project.root, "services"), ...entriesOf(project.root, "jobs")];
  if (declared.length === 0)
    report.refuse(project.root, "there is no service. Add one, or choose a profile with --profile.");
  const names = new Set(declared.map(([name]) => name));
  const dependencies = new Map(declared.map(([, value]) => [value, readDependencies(translation, value, names)]));
  const awaited = Map.groupBy([...dependencies.values()].flat(), ({ name }) => name);
  const hasRestarts = declared.some(([, value]) => restartsAlways(value));
  const services = declared.map(([name, value]): Service => {
    const conditions = new Set(awaited.get(name)?.map(({ condition }) => condition));
    if (!/^[\w.-]+$/.test(name)) report.refuse(value, "its name may have only letters, digits, '.', '_' and '-'");
    return {
      name,
      value,
      settings: valueAt(value, EXTENSION),
      role: roleOf(value, conditions),
      lifetime: lifetimeOf(value, conditions, hasRestarts),
      dependencies: dependencies.get(value) ?? [],
      mustBeHealthy: conditions.has("ready"),
      count: numberOf(value, "deploy", "replicas") ?? numberOf(value, "scale"),
    };
  });
  const reachable = reachableFrom(
    new Map(services.map((each) => [each.name, each.dependencies.map(({ name }) => name)])),
  );
  for (const { name, value } of services) {
    if (reachable(name).has(name))
      report.refuse(valueAt(value, "depends_on") ?? value, "the services wait for each other in a circle");
  }
  return services;
}

/** Returns a function that lists all to which a chain of edges leads. */
export function reachableFrom<T>(edges: ReadonlyMap<T, readonly T[]>): (start: T) => ReadonlySet<T> {
  const known = new Map<T, ReadonlySet<T>>();
  return (start) =>
    known.getOrInsertComputed(start, () => {
      const found = new Set(edges.get(start));
      for (const each of found) for (const next of edges.get(each) ?? []) found.add(next);
      return found;
    });
}

function readDependencies({ report }: Translation, value: Value, names: ReadonlySet<string>): readonly Dependency[] {
  return [...dependenciesOf(value)].flatMap(([name, origin]) => {
    if (names.has(name)) return { name, origin, condition: CONDITIONS[textOf(origin, "condition")] ?? "started" };
    if (flagOf(origin, "required") !== false)
      report.refuse(origin, `there is no service "${name}". Add it, or choose its profile with --profile.`);
    return [];
  });
}

function roleOf(value: Value, awaited: ReadonlySet<Condition>): Service["role"] {
  if (valueAt(value, "triggers") !== undefined || textOf(value, EXTENSION, "schedule") !== "") return "triggered";
  const isJob =
    flagOf(value, EXTENSION, "job") ?? (awaited.has("completed") || textOf(value, "deploy", "mode").endsWith("-job"));
  return isJob ? "task" : "server";
}

function restartOf(value: Value): string {
  return textOf(value, "restart") || textOf(value, "deploy", "restart_policy", "condition");
}

export function restartsAlways(value: Value): boolean {
  return ["always", "unless-stopped", "any"].includes(restartOf(value));
}

export function restartsOnFailure(value: Value): boolean {
  return restartOf(value).startsWith("on-failure");
}

/** @param hasRestarts some service of the project always restarts, so one that does not is meant to differ */
function lifetimeOf(value: Value, awaited: ReadonlySet<Condition>, hasRestarts: boolean): Service["lifetime"] {
  const hasCheck = itemsOf(value, "healthcheck", "test").length > 1 && flagOf(value, "healthcheck", "disable") !== true;
  const hasPorts = entriesOf(value, "ports").length + itemsOf(value, "expose").length > 0;
  const isSaid = flagOf(value, EXTENSION, "job") === false || valueAt(value, EXTENSION, "route") !== undefined;
  if (hasCheck || hasPorts || isSaid || restartsAlways(value) || awaited.has("ready")) return "lasts";
  const hasCommand = itemsOf(value, "command").length + itemsOf(value, "entrypoint").length > 0;
  const restart = restartOf(value);
  return ["no", "none", "false"].includes(restart) || (restart === "" && hasRestarts && hasCommand)
    ? "may end"
    : "unknown";
}
