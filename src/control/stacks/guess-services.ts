/**
 * Derives services from a workload for which no record has any: it comes from a TOML file, or release 0.2.0 has applied
 * it. Pure.
 */
import { create } from "@bufbuild/protobuf";
import { type StackService, StackServiceSchema } from "#gen/api/blixard/v1/stack_pb.ts";
import { backupPolicyKind } from "#kinds/declared/backup/backup-policy.ts";
import { routeKind } from "#kinds/declared/network/route.ts";
import { ruleKind } from "#kinds/declared/network/rule.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { secretKind } from "#kinds/declared/secret/secret.ts";
import type { ObjectName } from "#kinds/kind.ts";
import { SERVICE_LABEL } from "#model/compose-labels.ts";
import { splitTarget } from "#model/program-names.ts";
import { comparableName, nameInStackId } from "#model/stack.ts";
import { FOREIGN_VOLUMES } from "#model/vm/program-data.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import { stackIdOf, type Workload } from "./stack-objects.ts";

export function isFromCompose({ labels, name }: Workload): boolean {
  return labels[SERVICE_LABEL] === name;
}

/** @param program empty for the main one */
export function guessServiceName(workload: Workload, program: string): string {
  if (!isFromCompose(workload)) return workload.name;
  const prefix = `${nameInStackId(workload.appliedFrom)}-`;
  const derived = program || (workload.name.startsWith(prefix) ? workload.name.slice(prefix.length) : workload.name);
  // The network knows a service by the name that the file has, such as `my_db`.
  return workload.aliases.find((alias) => comparableName(alias) === derived) ?? derived;
}

/** In a TOML file, further programs are a part of their service. */
export function guessServices(view: StoreView, workload: Workload): readonly StackService[] {
  const programs = isFromCompose(workload) ? workload.programs : workload.programs.slice(0, 1);
  return programs.map(({ name: program, image }) => {
    const objects = [{ kind: "image", name: image }, ...(program === "" ? guessObjects(view, workload) : [])];
    return create(StackServiceSchema, {
      name: guessServiceName(workload, program),
      kind: workload.kind,
      object: workload.name,
      program,
      objects: objects.filter(
        (each) => stackIdOf(view, { ...each, project: workload.project }) === workload.appliedFrom,
      ),
      volumes: mountsOf(workload, program),
      writableFiles: workload.files
        .filter(({ readOnly }) => !readOnly)
        .map(({ path }) => splitTarget(path))
        .flatMap((file) => ((file.program ?? "") === program ? file.target : [])),
    });
  });
}

export function mountsOf({ programs }: Workload, program: string): { name: string; path: string }[] {
  return (programs.find(({ name }) => name === program)?.volumes ?? [])
    .map(splitVolume)
    .map(({ name, path = "" }) => ({ name, path }))
    .filter(({ path }) => !path.startsWith(`${FOREIGN_VOLUMES}/`));
}

/** Returns the routes that lead to the workload's VMs. */
export function routesOf(view: StoreView, workload: Workload) {
  const { project } = workload;
  return workload
    .selectors()
    .flatMap(({ name }) => [...view.usersOf({ kind: serviceKind.name, project, name }).values()])
    .flatMap(({ kind, name }) => (kind === routeKind.name ? (view.object(routeKind, project, name) ?? []) : []));
}

function guessObjects(view: StoreView, workload: Workload): readonly Pick<ObjectName, "kind" | "name">[] {
  const secrets = `${secretKind.name}/${workload.project}/`;
  return [
    ...workload.selectors().map(({ name }) => ({ kind: serviceKind.name, name })),
    ...routesOf(view, workload).flatMap(({ metadata, spec }) => [
      { kind: routeKind.name, name: metadata.name },
      { kind: "certificate", name: spec.certificate },
    ]),
    ...[...view.pathsUsedBy(workload.id)]
      .filter((path) => path.startsWith(secrets))
      .map((path) => ({ kind: secretKind.name, name: path.slice(secrets.length) })),
    { kind: backupPolicyKind.name, name: workload.name },
    { kind: ruleKind.name, name: `${workload.name}-clients` },
  ];
}
