/** Finds the VMs that a name such as `group/web` means. Pure. */
import { BlixardError } from "#base/errors.ts";
import { findService } from "#control/stacks/service-of.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { findNetwork, vmsIn } from "#kinds/declared/network/network.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { type DeletedVmChoice, type LogDeletion, logQueryLimits, logSourceKinds } from "#model/log/log-query.ts";
import { invalid } from "#model/names.ts";
import { readSelector } from "#model/network/network-texts.ts";
import { selects } from "#model/network/plan-connection.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import type { Vm } from "#model/vm/vm.ts";
import type { StoreView } from "#store/cache/store-view.ts";

export interface LogSource {
  readonly name: string;
  /** If it does not exist, nodes may still have its logs. */
  readonly exists: boolean;
  readonly vms: readonly Vm[];
  readonly deleted?: DeletedVmChoice | undefined;
  /** Only this program of the VMs is meant. */
  readonly program?: string | undefined;
}

const OF_STACK = "stack/";
const SOURCE = new RegExp(String.raw`^(?:(${logSourceKinds.join("|")})/)?([\w.-]{1,64})$`);

/** @throws BlixardError INVALID_ARGUMENT, STACK_CONFLICT */
export function findLogSource(view: StoreView, project: string, text: string): LogSource {
  if (text.startsWith(OF_STACK)) {
    const source = findServiceLogs(view, project, text.slice(OF_STACK.length), "");
    return source ?? { name: text, exists: false, vms: [] };
  }
  const source = findObjectLogs(view, project, text);
  const { kind, name } = parseSource(text);
  return source.exists || kind === "vm" ? source : (findServiceLogs(view, project, name, kind) ?? source);
}

/** @param kind what has to run the service, if it is not empty */
function findServiceLogs(view: StoreView, project: string, name: string, kind: string): LogSource | undefined {
  const { stack, service } = findService(view, project, name) ?? {};
  if (stack === undefined || service === undefined || !["", "service", service.kind].includes(kind)) return undefined;
  const source = findObjectLogs(
    view,
    project,
    service.kind === "" ? service.object : `${service.kind}/${service.object}`,
  );
  const isShared = stack.services.some((other) => other !== service && other.object === service.object);
  const program = service.program || (isShared ? MAIN_PROGRAM : undefined);
  return { ...source, name: `${OF_STACK}${stack.name}/${service.name}`, exists: true, program };
}

function findObjectLogs(view: StoreView, project: string, text: string): LogSource {
  const { kind, name } = parseSource(text);
  for (const candidate of kind === "" ? logSourceKinds : [kind]) {
    const found = findVms(view, project, candidate, name);
    if (found !== undefined) return { ...found, name: `${candidate}/${name}`, exists: true };
  }
  // Nobody knows what a deleted service has selected.
  return { name: text, exists: false, vms: [], deleted: kind === "service" ? undefined : { kind, name, select: [] } };
}

/** Unlike a reader, it also means an earlier VM, group or job with the name of one that exists. @throws BlixardError INVALID_ARGUMENT */
export function findDeletedLogs(view: StoreView, project: string, text: string): Omit<LogDeletion, "projectId"> {
  const { vms, deleted } = findObjectLogs(view, project, text);
  const choice = deleted?.kind === "service" ? deleted : { ...parseSource(text), select: [] };
  // Nobody knows what a deleted service has selected.
  if (choice !== deleted && choice.kind === "service") throw logSourceNotFound({ name: text }, project, []);
  return { deleted: choice, presentIds: vms.slice(0, logQueryLimits.presentVms).map(({ intent }) => intent.id) };
}

function parseSource(text: string): { readonly kind: string; readonly name: string } {
  const [, kind = "", name] = SOURCE.exec(text) ?? [];
  if (name !== undefined) return { kind, name };
  throw invalid("name", "the name is not valid", "Write NAME, group/NAME, job/NAME, service/NAME or vm/NAME.");
}

function findVms(view: StoreView, project: string, kind: string, name: string) {
  if (kind === "vm") {
    const vm = view.findVm(name, project);
    return vm && { vms: [vm] };
  }
  if (kind === "service") {
    const spec = view.object(serviceKind, project, name)?.spec;
    if (spec === undefined) return undefined;
    const selector = readSelector(spec.select);
    const inNetwork = vmsIn(view, findNetwork(view, project, spec.network));
    const vms = inNetwork.filter(({ intent }) => selects(selector, intent.spec.labels)).toArray();
    return { vms, deleted: { kind, name: spec.network, select: spec.select } };
  }
  const ownerKind = kindNamed(kind);
  const ownerId = ownerKind && view.object(ownerKind, project, name)?.metadata.id;
  if (ownerId === undefined) return undefined;
  return { vms: view.vmsOwnedBy(ownerId), deleted: { kind, name, ownerId, select: [] } };
}

export function logSourceNotFound(
  { name }: Pick<LogSource, "name">,
  project: string,
  silentNodeIds: readonly string[],
): BlixardError {
  const subject = name.includes("/") ? name.replace("/", " ") : `group, job, service or VM ${name}`;
  const hint =
    silentNodeIds.length === 0
      ? "Check the name and the project. The logs of deleted VMs are kept only for a limited time."
      : `If it was deleted, its logs may be on a node that did not answer: ${silentNodeIds.slice(0, 10).join(", ")}.`;
  return new BlixardError("OBJECT_NOT_FOUND", `project ${project} has no ${subject}, and no logs of one`, { hint });
}
