/** ApplyService: collects the declarations of a request, and passes them to control. */
import { toBinary } from "@bufbuild/protobuf";
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import {
  type ApplyRequest,
  type ApplyService,
  type Declaration,
  DeclarationsSchema,
  type DiffRequest,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { splitFirst } from "#base/streams.ts";
import { createTurns, flatMapInTurns } from "#base/turns.ts";
import { isUnproved } from "#model/vm/vm-intent.ts";
import { areVolumesSettled } from "#disks/rules/vm-volumes.ts";
import { createApplier } from "#control/apply/applier.ts";
import { exportProject } from "#control/apply/export-project.ts";
import { findMissingCopies } from "#control/apply/missing-copies.ts";
import { type ApplyInput, MAXIMUM_OBJECTS, type Plan } from "#control/apply/plan-apply.ts";
import type { Kind, Verb } from "#kinds/kind.ts";
import { projectKind } from "#kinds/declared/project.ts";
import {
  defaultProjectOf,
  describePrincipal,
  hasRole,
  isUserRole,
  mayCall,
  type Principal,
} from "#model/access/principal.ts";
import { invalid } from "#model/names.ts";
import { projectNotFound } from "#model/not-found.ts";
import type { ProjectObject } from "#model/project.ts";
import type { Vm } from "#model/vm/vm.ts";
import { listedVmToMessage } from "#wire/vm-message.ts";
import { principalOf } from "../call/call.ts";
import { rulesOf } from "../call/method-rules.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { ServerPorts } from "../ports.ts";
import { deleteImage } from "./image-handler.ts";
import { withNewestSecrets } from "#kinds/declared/secret/vm-secrets.ts";
import { hideCommands } from "#control/apply/variables.ts";

const MAXIMUM_REQUEST_BYTES = 16 * 2 ** 20;
const DECLARATIONS_PER_MESSAGE = 100;

export function createApplyHandler(ports: ServerPorts): ServiceImpl<typeof ApplyService> {
  const { admission, objects, applyLocks, cache, clock } = ports;
  const deleteUndeclared = ({ project, name }: ProjectObject, signal: AbortSignal) =>
    deleteImage(ports, { project, name }, signal);
  const writers = { vms: admission, objects, deleteImage: deleteUndeclared };
  const applier = createApplier({ writers, locks: applyLocks, cache, clock });

  async function answer(plan: Plan, signal: AbortSignal) {
    const { steps, problems, targets, unchanged, appliedFrom, prunedVmIds, waits, warnings, restartReason } = plan;
    const view = cache.snapshot();
    const vms = [
      ...targets.flatMap(({ kind, name, project }) => (kind === "vm" ? (view.findVm(name, project) ?? []) : [])),
      ...prunedVmIds.flatMap((id) => view.vm(id) ?? []).filter(({ intent }) => isBeingDeleted(intent)),
    ].map((vm) => ({ ...vm, intent: withNewestSecrets(view, vm.intent) }));
    const unsettledVms = await flatMapInTurns(vms.filter(isUnsettled), createTurns(clock, signal), toPlannedVm);
    const changes = steps.map(({ change }) => change);
    const notes = { problems: [...problems], waits: [...waits], warnings: [...warnings], restartReason };
    const missingCopies = findMissingCopies(view, targets, vms);
    const groups = { versions: plan.versions, leavingMembers: [...plan.leavingMembers] };
    return { plan: { ...notes, ...groups, changes, unchanged, missingCopies, appliedFrom, unsettledVms } };
  }

  return {
    diff: async (requests, context) =>
      answer(await applier.diff(await readInput(requests, context), context.signal), context.signal),
    apply: async (requests, context) =>
      answer(await applier.apply(await readInput(requests, context), context.signal), context.signal),
    async *export({ project, allProjects }, { values, signal }) {
      const principal = principalOf(values);
      const all = Array.from(cache.snapshot().objects(projectKind), ({ metadata }) => metadata.name);
      const names = all.filter((name) => (allProjects ? hasRole(principal, "operator", name) : name === project));
      if (names.length === 0) throw projectNotFound(project);
      for (const name of names) {
        const declarations = await exportProject(cache.snapshot(), name, principal, createTurns(clock, signal));
        for (let start = 0; start < declarations.length; start += DECLARATIONS_PER_MESSAGE) {
          yield { declarations: declarations.slice(start, start + DECLARATIONS_PER_MESSAGE) };
        }
      }
    },
  };
}

/** Plans end up in the logs of pipelines, also as JSON. */
function toPlannedVm(vm: Vm) {
  const message = listedVmToMessage(vm);
  const hide = (spec: typeof message.spec) => spec && hideCommands(spec, vm.intent.valueSources);
  const pending = message.pending && { ...message.pending, spec: hide(message.pending.spec) };
  return { ...message, spec: hide(message.spec), pending };
}

function isUnsettled(vm: Vm): boolean {
  const { intent, status } = vm;
  return (
    (status.state === "running" && !areVolumesSettled(vm)) ||
    intent.pending !== undefined ||
    isUnproved(intent) ||
    status.state !== intent.desiredState ||
    status.observedGeneration < intent.generation
  );
}

/** @throws BlixardError INVALID_ARGUMENT, REQUEST_TOO_LARGE */
async function readInput(
  requests: AsyncIterable<DiffRequest | ApplyRequest>,
  { values }: HandlerContext,
): Promise<ApplyInput> {
  const wrongOrder = (): BlixardError =>
    invalid("header", "it must be the first message, and only that", "Send the header, then the declarations.");
  const declarations: Declaration[] = [];
  const { first, rest } = await splitFirst(requests);
  if (first?.message.case !== "header") throw wrongOrder();
  let bytes = 0;
  for await (const { message } of rest) {
    if (message.case !== "declarations") throw wrongOrder();
    declarations.push(...message.value.items);
    bytes += 1 + toBinary(DeclarationsSchema, message.value).length;
    if (declarations.length > MAXIMUM_OBJECTS || bytes > MAXIMUM_REQUEST_BYTES) {
      throw new BlixardError("REQUEST_TOO_LARGE", "too much is declared", {
        hint: `Apply at most ${MAXIMUM_OBJECTS} objects and ${MAXIMUM_REQUEST_BYTES / 2 ** 20} MiB at once.`,
      });
    }
  }
  const principal = principalOf(values);
  const project = first.project || defaultProjectOf(principal);
  const authorize: ApplyInput["authorize"] = (kind, verb, name) => requireCall(principal, kind, verb, name);
  return { header: first.message.value, project, declarations, principal, authorize };
}

/** Checks the role as if the caller had used the kind's own service. */
function requireCall(principal: Principal, kind: Kind, verb: Verb, project: string): void {
  const { requiredRole: role, scope } = rulesOf(kind.methods[verb]);
  const isInProject = scope === "project" && isUserRole(role);
  if (isInProject ? hasRole(principal, role, project) : mayCall(principal, role, scope)) return;
  throw new BlixardError("PERMISSION_DENIED", `${describePrincipal(principal)} may not ${verb} a ${kind.name}`, {
    hint: `That needs the role ${role}${isInProject ? "" : " in the whole cluster"}.`,
  });
}
