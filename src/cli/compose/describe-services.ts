/** Says of each service what tells one application from another. It needs no translation. */
import { create } from "@bufbuild/protobuf";
import { type StackService, StackServiceSchema } from "#gen/api/blixard/v1/stack_pb.ts";
import { unlessThrown } from "#base/errors.ts";
import { shortHash } from "../file/file-place.ts";
import { readEnvFiles } from "../vm/env-file.ts";
import type { Project } from "./read/load-project.ts";
import { EXTENSION } from "./read/shapes.ts";
import { entriesOf, itemsOf, textOf, textsOf, type Value, valueAt } from "./read/value.ts";

/** Includes the services whose profiles are not chosen. */
export function describeServices(project: Project): readonly StackService[] {
  return Array.from(project.allServices, ([name, value]) =>
    create(StackServiceSchema, {
      name,
      profiles: [...textsOf(value, "profiles")],
      image: (valueAt(value, "build") === undefined && textOf(value, "image").replace(/[:@][^/]*$/, "")) || "build",
      fingerprint: fingerprintOf(project, value),
    }),
  );
}

/** Two applications cannot have the same ports and host names, and their databases rarely have the same variables. */
function fingerprintOf({ variables, directory }: Project, service: Value): string {
  const ports = entriesOf(service, "ports").map(([, port]) => textOf(port, "published"));
  const hosts = itemsOf(service, EXTENSION, "route").map((route) => textOf(route, "host"));
  const hasData = entriesOf(service, "volumes").some(([, mount]) => textOf(mount, "read_only") !== "true");
  const context = { directory, environment: variables, warn: () => undefined };
  const settings = [
    ...entriesOf(service, "env_file").flatMap(([path]) =>
      Object.entries(unlessThrown(() => readEnvFiles([path], context)) ?? {}),
    ),
    ...entriesOf(service, "environment").map(([name, value]) => [name, value.text ? textOf(value) : variables[name]]),
  ];
  return shortHash(JSON.stringify([ports, hosts, hasData ? settings.map(String).toSorted() : []]));
}
