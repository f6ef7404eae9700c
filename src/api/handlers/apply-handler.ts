/** ApplyService: collects the declarations of a request, passes them to control, and reads the stored applies. */
import { toBinary } from "@bufbuild/protobuf";
import type { HandlerContext, ServiceImpl } from "@connectrpc/connect";
import {
  type Apply,
  type ApplyRequest,
  type ApplyService,
  type Declaration,
  DeclarationsSchema,
  type DiffRequest,
  type PlannedChange,
} from "#gen/api/blixard/v1/apply_pb.ts";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { splitFirst } from "#base/streams.ts";
import { createTurns, flatMapInTurns } from "#base/turns.ts";
import { isUnproved } from "#model/vm/vm-intent.ts";
import { areVolumesSettled } from "#disks/rules/vm-volumes.ts";
import { exportProject } from "#control/apply/export-project.ts";
import { findMissingCopies } from "#control/apply/missing-copies.ts";
import { type ApplyInput, MAXIMUM_OBJECTS, type Plan } from "#control/apply/plan-apply.ts";
import type { Accepted } from "#control/apply/run/apply-requests.ts";
import type { ApplyPorts } from "#control/apply/run/journal.ts";
import { applyNotFound, canBeUndone } from "#control/apply/run/plan-admission.ts";
import { appliesIn, historyLimits, isVisible, stackOfRecord } from "#control/apply/run/plan-history.ts";
import type { Caller } from "#control/apply/steps.ts";
import { findUnfinished } from "#control/apply/unfinished.ts";
import { findStackOfFile, listStacksIn } from "#control/stacks/list-stacks.ts";
import type { StoredApply } from "#store/records/apply-record.ts";
import { type Kind, pathOf, type Verb } from "#kinds/kind.ts";
import { projectKind } from "#kinds/declared/project.ts";
import {
  defaultProjectOf,
  describePrincipal,
  hasRole,
  isUserRole,
  mayCall,
  type Principal,
  selectProjects,
} from "#model/access/principal.ts";
import { invalid } from "#model/names.ts";
import { projectNotFound } from "#model/not-found.ts";
import type { Vm } from "#model/vm/vm.ts";
import { listedVmToMessage } from "#wire/vm-message.ts";
import { principalOf } from "../call/call.ts";
import { rulesOf } from "../call/method-rules.ts";
import { isBeingDeleted } from "#model/vm/vm-intent.ts";
import type { ServerPorts } from "../ports.ts";
import { deleteImage } from "./image-handler.ts";
import { readEvidence } from "./problems/read-evidence.ts";
import { withNewestSecrets } from "#kinds/declared/secret/vm-secrets.ts";

export const MAXIMUM_APPLY_BYTES = 16 * 2 ** 20;
const DECLARATIONS_PER_MESSAGE = 100;

/** The leader needs these to do what the API's own methods would. */
export function applyPortsOf(ports: ServerPorts): ApplyPorts {
  return {
    trash: ports.trash,
    authorize: requireCall,
    readListeners: (nodeId, listeners, signal) => ports.planes.readListeners(nodeId, listeners, signal),
    deleteImage: ({ project, name }, signal) => deleteImage(ports, { project, name }, signal),
    readEvidence: (project, query, signal) => readEvidence(ports, project, query, signal),
  };
}

export function createApplyHandler(ports: ServerPorts): ServiceImpl<typeof ApplyService> {
  const { admission, objects, applies, cache, clock } = ports;
  const writers = { ...applyPortsOf(ports), vms: admission, objects, images: ports.manifests };

  async function describe(plan: Plan, signal: AbortSignal) {
    const { steps, problems, targets, unchanged, appliedFrom, prunedVmIds, waits, warnings, restartReason } = plan;
    const view = cache.snapshot();
    const vms = [
      ...targets.flatMap(({ kind, name, project }) => (kind === "vm" ? (view.findVm(name, project) ?? []) : [])),
      ...prunedVmIds.flatMap((id) => view.vm(id) ?? []).filter(({ intent }) => isBeingDeleted(intent)),
    ].map((vm) => ({ ...vm, intent: withNewestSecrets(view, vm.intent) }));
    const unsettledVms = await flatMapInTurns(vms.filter(isUnsettled), createTurns(clock, signal), listedVmToMessage);
    const changes = steps.map(({ change }) => change);
    const notes = { problems: [...problems], waits: [...waits], warnings: [...warnings], restartReason };
    const missingCopies = findMissingCopies(view, targets, vms);
    const groups = { versions: plan.versions, leavingMembers: plan.leavingMembers.map(({ intent }) => intent.name) };
    return { ...notes, ...groups, changes, unchanged, missingCopies, appliedFrom, unsettledVms };
  }

  async function answer({ plan, record, changes }: Accepted, signal: AbortSignal) {
    const described = plan && (await describe(plan, signal));
    if (record === undefined) return { plan: described };
    const made = new Set(changes.map((change) => `${change.action} ${pathOf(change)}`));
    const isOpen = (change: PlannedChange): boolean => !made.has(`${change.action} ${pathOf(change)}`);
    const all = [...changes, ...(described?.changes.filter(isOpen) ?? [])];
    // A request that joins an apply finds some objects unchanged which that apply has changed.
    const changed = new Set(all.filter(({ action }) => action === "create" || action === "update").map(pathOf));
    const unchanged = plan?.targets.filter((target) => !changed.has(pathOf(target))).length ?? 0;
    return { plan: { ...described, changes: all, unchanged }, apply: applyOf(record) };
  }

  return {
    async diff(requests, context) {
      const input = await readInput(requests, context);
      const plan = await applies.diff(input, context.signal);
      const described = await describe(plan, context.signal);
      const { changes, warnings } = findUnfinished(cache.snapshot(), plan, input.principal);
      return {
        plan: {
          ...described,
          changes: [...described.changes, ...changes],
          warnings: [...described.warnings, ...warnings],
        },
      };
    },
    apply: async (requests, context) =>
      answer(await applies.apply(await readInput(requests, context), writers, context.signal), context.signal),
    undoApply: async (request, { values, signal }) =>
      answer(await applies.undo(request, callerFor(principalOf(values)), signal), signal),
    listApplies(request, { values }) {
      const [principal, view] = [principalOf(values), cache.snapshot()];
      const found = appliesIn(view, selectProjects(principal, request)).filter((each) =>
        isVisible(view, principal, each),
      );
      return { applies: found.slice(0, historyLimits.applies).map(applyOf) };
    },
    async listStacks(request, { values, signal }) {
      const principal = principalOf(values);
      if (request.file !== undefined) return findStackOfFile(cache.snapshot(), principal, request.file, request);
      const isSelected = selectProjects(principal, request);
      const projects = Array.from(cache.snapshot().objects(projectKind), ({ metadata }) => metadata.name).filter(
        isSelected,
      );
      const list = (project: string) => listStacksIn(cache.snapshot(), project, request);
      return { stacks: await flatMapInTurns(projects, createTurns(clock, signal), list) };
    },
    async getApply({ id, knownChanges }, { values, signal }) {
      const principal = principalOf(values);
      const record = await applies.find(id, signal);
      if (record === undefined || !isVisible(cache.snapshot(), principal, record)) throw applyNotFound(id);
      const changes: PlannedChange[] = [];
      if (knownChanges < record.apply.changeCount) {
        for await (const part of applies.readChanges(id, knownChanges, { signal })) {
          changes.push(...part.slice(0, record.apply.changeCount - knownChanges));
          break;
        }
      }
      return { apply: applyOf(record), changes };
    },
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

function applyOf(record: StoredApply): Apply {
  return { ...record.apply, ...stackOfRecord(record), canBeUndone: canBeUndone(record) };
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
  const services: StackService[] = [];
  const { first, rest } = await splitFirst(requests);
  if (first?.message.case !== "header") throw wrongOrder();
  let bytes = 0;
  for await (const { message } of rest) {
    if (message.case !== "declarations") throw wrongOrder();
    declarations.push(...message.value.items);
    services.push(...message.value.services);
    bytes += 1 + toBinary(DeclarationsSchema, message.value).length;
    if (declarations.length > MAXIMUM_OBJECTS || bytes > MAXIMUM_APPLY_BYTES) {
      throw new BlixardError("REQUEST_TOO_LARGE", "too much is declared", {
        hint: `Apply at most ${MAXIMUM_OBJECTS} objects and ${MAXIMUM_APPLY_BYTES / 2 ** 20} MiB at once.`,
      });
    }
  }
  const principal = principalOf(values);
  const project = first.project || defaultProjectOf(principal);
  return { header: first.message.value, project, declarations, services, ...callerFor(principal) };
}

function callerFor(principal: Principal): Caller {
  return { principal, authorize: (kind, verb, project) => requireCall(principal, kind, verb, project) };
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
