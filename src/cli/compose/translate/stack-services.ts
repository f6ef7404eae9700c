/** Says for the cluster which objects stand for each service. Pure. */
import { create } from "@bufbuild/protobuf";
import { type StackService, StackServiceSchema } from "#gen/api/blixard/v1/stack_pb.ts";
import { textOf, type Value } from "../read/value.ts";
import type { Machine } from "./machines.ts";
import type { Mount } from "./mounts.ts";
import { programName } from "./names.ts";
import type { Port } from "./ports.ts";
import type { Service } from "./services.ts";
import type { Translation } from "./translation.ts";

export interface DeclaredMachine {
  readonly machine: Machine;
  readonly kind: string;
  readonly ports: readonly Port[];
  /** See `StackService.mayEnd`. It is about the main program. */
  readonly mayEnd: boolean;
}

export function stackServicesOf(
  translation: Translation,
  machines: readonly DeclaredMachine[],
  plans: { readonly mounts: ReadonlyMap<Service, readonly Mount[]>; readonly images: ReadonlyMap<Service, string> },
): readonly StackService[] {
  return machines.flatMap(({ machine, kind, ports, mayEnd }) =>
    [...machine.services, ...machine.idle].map((service, index) =>
      create(StackServiceSchema, {
        name: service.name,
        kind,
        object: machine.name,
        program: index === 0 ? "" : programName(service.name),
        objects: [{ kind: "image", name: plans.images.get(service) ?? "" }, ...translation.objectsOf(service.name)],
        volumes: (plans.mounts.get(service) ?? []).flatMap((mount) =>
          mount.kind === "volume"
            ? { source: sourceOf(translation, mount.origin), path: mount.path, name: mount.name }
            : [],
        ),
        writableFiles: translation.writableFiles.get(service.name) ?? [],
        mayEnd: mayEnd && index === 0,
        targetPorts: ports
          .filter((port) => port.service === service)
          .map((port) => `${port.guestPort}/${port.protocol}`),
      }),
    ),
  );
}

/** The origin of an anonymous volume has no source. */
function sourceOf(translation: Translation, origin: Value): string {
  const source = textOf(origin, "source");
  return textOf(origin, "type") === "bind" ? translation.pathOf(source) : source;
}
