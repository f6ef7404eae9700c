/** Finds the guest that a forwarded port leads to, by any name under which other guests reach it. Pure. */
import type { Service } from "#gen/api/blixard/v1/service_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { findNetwork, networkKind, vmsIn } from "#kinds/declared/network/network.ts";
import { serviceKind, serviceOf } from "#kinds/declared/network/service.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { describe, invalid } from "#model/names.ts";
import { healthOf, receiversOf, servesGroup } from "#model/network/service-members.ts";
import { projectOption, projectOrDefault } from "#model/project.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { type Named, resolveName } from "./resolve-name.ts";

const LAST_PORT = 65_535;

/** @throws BlixardError INVALID_ARGUMENT, VM_NOT_FOUND, VM_STATE_CONFLICT */
export function findPortTarget(
  view: StoreView,
  request: { readonly project: string; readonly vm: string; readonly port: number },
): { readonly vm: Vm; readonly port: number } {
  const { vm: name, port } = request;
  if (port < 1 || port > LAST_PORT) throw invalid("port", `${port} is not a valid port`, `Use 1 to ${LAST_PORT}.`);
  const project = projectOrDefault(request.project);
  const named = findNamed(view, project, name, port);
  if (named === undefined) {
    throw new BlixardError("VM_NOT_FOUND", `project ${project} has no VM, group or service ${describe(name)}`, {
      field: "vm",
      hint: `\`blixard vm list${projectOption(project)}\` shows its VMs.`,
    });
  }
  if ("vm" in named) return { vm: named.vm, port };
  if ("group" in named) {
    const members = view.vmsOwnedBy(named.group.metadata.id).filter((member) => servesGroup(healthOf(member)));
    return { vm: chooseMember(members, groupKind.name, named.group), port };
  }
  const { service } = named;
  const targetPort = targetPortOf(service, port);
  if (targetPort === undefined) {
    const hint = `\`blixard service get ${name}${projectOption(project)}\` shows its ports. For another one, name a VM.`;
    throw invalid("port", `service ${name} has no TCP port ${port}`, hint);
  }
  const members = receiversOf(serviceOf(service), [...vmsIn(view, findNetwork(view, project, service.spec.network))]);
  return { vm: chooseMember(members, serviceKind.name, service), port: targetPort };
}

/** A service often has the name of its VM or group, and leaves it the ports that it does not have. */
function findNamed(view: StoreView, project: string, name: string, port: number): Named | undefined {
  const service = view.object(serviceKind, project, name);
  if (service !== undefined && targetPortOf(service, port) !== undefined) return { service };
  const vm = view.findVm(name, project);
  if (vm !== undefined) return { vm };
  const group = view.object(groupKind, project, name);
  if (group !== undefined) return { group };
  return view
    .objects(networkKind, { project })
    .map((network) => resolveName(view, network, name))
    .find((named) => named !== undefined);
}

function targetPortOf(service: ObjectOf<Service>, port: number): number | undefined {
  return serviceOf(service).ports.find((each) => each.port === port && each.protocol === "tcp")?.targetPort;
}

/** All connections of a program go to the same member for as long as that serves. */
function chooseMember(members: readonly Vm[], kind: string, { metadata: { name, project } }: ObjectOf): Vm {
  const [first] = members.toSorted((left, right) => (left.intent.name < right.intent.name ? -1 : 1));
  if (first !== undefined) return first;
  throw new BlixardError("VM_STATE_CONFLICT", `no VM of ${kind} ${name} serves`, {
    hint: `\`blixard ${kind} get ${name}${projectOption(project)}\` says why. To reach a VM that does not serve, name it.`,
  });
}
