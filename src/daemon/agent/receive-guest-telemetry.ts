/** Puts the receiver for the telemetry of guests together, and follows the destinations of projects. */
import type { GuestEndpoint } from "#agent/guest/guest-signals.ts";
import type { NodeObjects } from "#agent/node/node-objects.ts";
import { createOtlpReceiver } from "#api/guest/otlp-receiver.ts";
import { Secret } from "#base/secret.ts";
import type { Project } from "#gen/api/blixard/v1/project_pb.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { memberKind } from "#kinds/declared/network/network-members.ts";
import { exportingProjectKind, projectKind } from "#kinds/declared/project.ts";
import { serviceKind, serviceOf } from "#kinds/declared/network/service.ts";
import { timeoutOfCheck } from "#model/network/network.ts";
import type { GuestSource, HttpCheck } from "#telemetry/guest-port.ts";
import type { ProjectDestination } from "#telemetry/guest/guest-routes.ts";
import type { OtlpProtocol } from "#telemetry/telemetry-options.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

/** Returns what the agent calls for each machine. */
export function receiveGuestTelemetry(
  { telemetry, clock }: StartEnvironment,
  objects: NodeObjects,
  lifecycle: Lifecycle,
): (source: GuestSource) => GuestEndpoint {
  const { guests, tasks } = telemetry;
  const following = tasks.repeat({ name: "guest_telemetry", clock }, async (signal, onProgress) => {
    let isKnown = false;
    for await (const changes of objects.subscribe(signal)) {
      if (isKnown && !changes.some(({ kind }) => kind === projectKind.name || kind === exportingProjectKind.name))
        continue;
      await guests.routes.setProjects(destinationsIn(objects));
      isKnown = true;
      onProgress();
    }
    return "done";
  });
  lifecycle.start("destinations of projects", following);

  return (source) => {
    const inlet = guests.open({ ...source, checks: () => checksOf(source, objects) });
    // Most guests never connect.
    let receiver: ReturnType<typeof createOtlpReceiver> | undefined;
    let isOpen = true;
    return {
      inlet,
      accept(connection) {
        if (!isOpen) return void connection.on("error", () => undefined).destroy();
        receiver ??= createOtlpReceiver({ inlet, bytesPerSecond: guests.bytesPerSecond, clock, tasks });
        receiver.accept(connection);
      },
      [Symbol.dispose]() {
        isOpen = false;
        receiver?.[Symbol.dispose]();
        inlet[Symbol.dispose]();
      },
    };
  };
}

/** Adds the checks of the VM's services to its own. Applications report paths without their query. */
function checksOf(source: GuestSource, objects: NodeObjects): readonly HttpCheck[] {
  const { passingServiceIds = [], failingServiceIds = [] } = objects.list(memberKind).get(source.vmId) ?? {};
  const ofServices = [...passingServiceIds, ...failingServiceIds].flatMap((id) => {
    const service = objects.list(serviceKind).get(id);
    const check = service && serviceOf(service).check;
    return check?.kind === "http" || check?.kind === "https"
      ? { path: check.path, intervalMs: timeoutOfCheck(check) }
      : [];
  });
  const all = [...(source.checks?.() ?? []), ...ofServices];
  return all.map((check) => ({ ...check, path: check.path.replace(/\?.*/, "") }));
}

function destinationsIn(objects: NodeObjects): readonly ProjectDestination[] {
  const delivered = objects.list(projectKind);
  const others = [...objects.list(exportingProjectKind).values()].filter(({ id }) => !delivered.has(id));
  return [
    ...delivered.values().map(destinationOf),
    ...others.map(({ id, name, generation }) => ({ id, name, generation, otlp: undefined })),
  ];
}

/** Nodes get only the projects that have one. */
function destinationOf({ metadata: { id, name, generation }, spec }: ObjectOf<Project>): ProjectDestination {
  const headers = spec.otlpHeaders.map((header) => {
    const equals = header.indexOf("=");
    return [header.slice(0, equals), new Secret(header.slice(equals + 1))] as const;
  });
  const protocol = spec.otlpProtocol === "" ? {} : { protocol: spec.otlpProtocol as OtlpProtocol };
  const otlp = {
    endpoint: spec.otlpEndpoint,
    ...protocol,
    headers: Object.fromEntries(headers),
    environment: process.env,
  };
  return { id, name, generation, otlp };
}
