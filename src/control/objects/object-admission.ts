/** Accepts requests that create, change or delete objects of any kind. */
import { create, type Message } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { type Change, ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { objectAdmit } from "#gen/telemetry/spans.ts";
import { requirePowers } from "#model/access/host-access.ts";
import { type Principal, requireRight } from "#model/access/principal.ts";
import { isObjectId, parseObjectName } from "#model/names.ts";
import {
  isProjectKind,
  type Kind,
  type KindMessage,
  nameOf,
  nounOf,
  type ObjectOf,
  overrideView,
} from "#kinds/kind.ts";
import { describeObject } from "#kinds/object-errors.ts";
import {
  findGeneration,
  type ObjectChanges,
  type ObjectInput,
  type ObjectPlan,
  type ObjectTarget,
  planCreate,
  planDelete,
  planUpdate,
  projectOf,
} from "#kinds/plan-object.ts";
import { changedFields, isSet, readField } from "#kinds/spec.ts";
import { readGivenVm, vmOf } from "#kinds/vm-settings.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { ObjectRepository, ObjectWrite } from "#store/repositories/object-repository.ts";
import { requireNotifierRights } from "./notifier-rights.ts";
import { requireSecretRights } from "../secret/secret-rights.ts";
import { type AdmissionOptions, admit, type AdmittedOperation } from "../admission.ts";
import type { Request } from "../request.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { requireSamePoliciesOfVolume } from "../vm/keep-policies.ts";
import { checkVmSettings, type ObjectRequester } from "./check-vm-settings.ts";
import { refuseOwnedVolume } from "./volume-owners.ts";

/**
 * Resolves with the object, without its secrets and its status.
 * @throws BlixardError INVALID_ARGUMENT, OBJECT_*, VALUE_TAKEN, OPERATION_ID_REUSED, STORE_*
 */
type Accept<Input> = <T extends KindMessage>(
  kind: Kind<T>,
  input: Input & Request,
  signal?: AbortSignal,
) => Promise<ObjectOf<T>>;

export interface ObjectAdmission {
  readonly create: Accept<ObjectInput>;
  readonly update: Accept<ObjectChanges>;
  readonly delete: Accept<ObjectTarget>;
  /**
   * Stores all or none. They are in one project, and their kinds have no usage and no check. Only the first request about
   * an object is compared with its generation.
   * @throws BlixardError as the others; REQUEST_TOO_LARGE
   */
  together(requests: readonly ObjectRequest[], signal: AbortSignal): Promise<readonly ObjectOf[]>;
  /** A request that only this kind has. It changes the name or what the server has assigned, and counts as an update. */
  act<T extends KindMessage>(
    kind: Kind<T>,
    input: ObjectTarget & Request & ObjectAction<T>,
    signal?: AbortSignal,
  ): Promise<ObjectOf<T>>;
}

interface ObjectAction<T extends KindMessage> {
  /** The action includes its arguments, because it tells requests with the same operation ID apart: `revert to 17`. */
  readonly action: string;
  /** @throws BlixardError to refuse the request */
  plan(view: StoreView, before: ObjectOf<T>, change: Change): ObjectOf<T>;
}

export type ObjectVerb = "create" | "update" | "delete";

export interface ObjectRequest {
  readonly verb: ObjectVerb;
  readonly kind: Kind;
  readonly input: ObjectChanges & Request;
}

export interface CheckedRequest extends Pick<Request, "principal"> {
  readonly project: string;
  readonly isNew: boolean;
  /** The spec that is changed. */
  readonly before?: Message | undefined;
  readonly signal: AbortSignal | undefined;
}

export type ObjectCheck = (spec: Message, request: CheckedRequest) => Promise<void>;

export interface ObjectAdmissionOptions extends AdmissionOptions {
  readonly repository: ObjectRepository;
  /** Creates a random UUID. */
  readonly newObjectId: () => string;
  /** A kind's check tries a new or changed spec in the outside world. Throws to refuse it. */
  readonly checks?: Readonly<Record<string, ObjectCheck>>;
}

export function createObjectAdmission(options: ObjectAdmissionOptions): ObjectAdmission {
  async function accept<T extends KindMessage>(
    verb: ObjectVerb,
    kind: Kind<T>,
    input: ObjectChanges & Request & { readonly action?: string },
    signal: AbortSignal | undefined,
    plan: (view: StoreView, change: Change) => ObjectPlan<T>,
  ): Promise<ObjectOf<T>> {
    const name = isObjectId(input.name) ? input.name : parseObjectName(kind.name, input.name);
    const project = projectOf(kind, input);
    const { resetFields, removedLabels, replace, generation, action } = input;
    const labels = Object.entries(input.labels ?? {})
      .map(String)
      .toSorted();
    // The fields become text, because a digest does not tell 0 from an absent value.
    const spec = kind.fields
      .filter((field) => isSet(input.spec, field))
      .map((field) => JSON.stringify([field.name, readField(input.spec, field)]));
    spec.push(...Object.entries(readGivenVm(vmOf(input.spec))).map((entry) => JSON.stringify(entry)));
    return admit(options, { ...input, project }, signal, {
      action: `${verb} ${kind.name}`,
      content: { project, name, labels, spec, resetFields, removedLabels, replace, generation, action },
      span: objectAdmit,
      attributes: () => attributesOf(verb, kind, name, project),
      write(operation) {
        const write: ObjectWrite<T> = {
          what: `${verb} ${describeObject({ kind: kind.name, project, name })}`,
          // Changes of projects have the operation IDs of the cluster, which no user of a project can ask about.
          operation: { ...operation, ...(isProjectKind(kind) && { project: undefined }) },
          plan: (view) => checkPowers(kind, { principal: input.principal, view }, plan(view, changeOf(operation))),
          async check({ before, after }) {
            if (after === undefined || (before && changedFields(kind, before.spec, after.spec).length === 0)) return;
            const request = { project, principal: input.principal, isNew: before === undefined, signal };
            await options.checks?.[kind.name]?.(after.spec, { ...request, before: before?.spec });
          },
        };
        return options.repository.write(kind, write, signal);
      },
    });
  }

  function plannerOf<T extends KindMessage>(verb: ObjectVerb, kind: Kind<T>, input: ObjectChanges & Request) {
    const id = verb === "create" ? options.newObjectId() : "";
    return (stored: StoreView, change: Change): ObjectPlan<T> => {
      const view = overrideView(stored, { reservedAddresses: input.reservedAddresses });
      if (verb === "create") return planCreate(view, kind, input, { id, change });
      if (verb === "update") return planUpdate(view, kind, input, change);
      // A restore that has failed has no principal, and must remove the volume that it has made.
      if (input.principal !== undefined) refuseOwnedVolume(view, nameOf(kind, findGeneration(view, kind, input)));
      return planDelete(view, kind, input, change);
    };
  }

  async function together(requests: readonly ObjectRequest[], signal: AbortSignal): Promise<readonly ObjectOf[]> {
    const last = requests.at(-1);
    if (last === undefined) return [];
    const project = projectOf(last.kind, last.input);
    const titles = requests.map(({ kind, input }) => `${kind.name} ${input.name}`);
    return admit(options, last.input, signal, {
      action: "change objects",
      content: { titles },
      span: objectAdmit,
      attributes: () => attributesOf(last.verb, last.kind, last.input.name, project),
      write(operation) {
        const parts = requests.map(({ verb, kind, input }, index) => {
          const isFirst = titles.indexOf(`${kind.name} ${input.name}`) === index;
          const planner = plannerOf(verb, kind, isFirst ? input : { ...input, generation: undefined });
          function plan(view: StoreView, stored: StoreView): ObjectPlan<KindMessage> {
            const planned = planner(view, changeOf({ ...operation, caller: input.caller ?? "" }));
            // What an object gives up and takes back needs no right.
            const before = stored.object(kind, project, input.name);
            checkPowers(kind, { principal: input.principal, view }, before ? { ...planned, before } : planned);
            return planned;
          }
          return { kind, plan };
        });
        return options.repository.writeTogether(operation, parts, signal);
      },
    });
  }

  return {
    create: (kind, input, signal) => accept("create", kind, input, signal, plannerOf("create", kind, input)),
    update: (kind, input, signal) => accept("update", kind, input, signal, plannerOf("update", kind, input)),
    delete: (kind, input, signal) => accept("delete", kind, input, signal, plannerOf("delete", kind, input)),
    together,
    act: (kind, input, signal) =>
      accept("update", kind, input, signal, (view, change) => {
        const before = findGeneration(view, kind, input);
        const after = input.plan(view, before, change);
        return { before, after: { ...after, metadata: { ...after.metadata, updated: change } } };
      }),
  };
}

function attributesOf(verb: ObjectVerb, kind: Kind, name: string, project: string) {
  return {
    "blixard.project.name": project,
    "blixard.object.kind": kind.name,
    "blixard.object.name": name,
    "blixard.object.verb": verb,
  };
}

/** @throws as `requirePowers` */
export function checkPowers<T extends KindMessage>(
  kind: Kind<T>,
  requester: ObjectRequester,
  plan: ObjectPlan<T>,
): ObjectPlan<T> {
  const powersOf = (object: ObjectOf<T> | undefined) => (object && kind.powers?.(object.spec)) ?? [];
  requirePowers(requester, powersOf(plan.after), powersOf(plan.before));
  checkVmSettings(kind, requester, plan);
  if (kind.name === volumeKind.name) requireSamePoliciesOfVolume(requester, plan);
  if (requester.principal !== undefined) requireSecretRights(requester.principal, requester.view, kind, plan);
  if (requester.principal !== undefined) requireNotifierRights(requester.principal, requester.view, plan);
  if (requester.principal !== undefined && plan.before !== undefined)
    requireRightToWeaken(kind, requester.principal, plan.before, plan.after);
  return plan;
}

/** @param after undefined for a deletion. @throws BlixardError PERMISSION_DENIED */
export function requireRightToWeaken<T extends KindMessage>(
  kind: Kind<T>,
  principal: Principal,
  before: ObjectOf<T>,
  after: ObjectOf<T> | undefined,
): void {
  if (kind.weakensBackups === undefined) return;
  const object = `${nounOf(kind.name)} ${before.metadata.name}`;
  if (after === undefined) return requireRight(principal, "delete-backups", "name", `delete ${object}`);
  const field = kind.weakensBackups(before.spec, after.spec);
  if (field !== undefined) requireRight(principal, "delete-backups", `spec.${field}`, `make this change to ${object}`);
}

/** A change has no baggage, which belongs to its caller and is not shown to others. */
export function changeOf({ operationId, timeMs, caller, trace }: AdmittedOperation): Change {
  const ids = trace && { trace: { traceId: trace.traceId, spanId: trace.spanId, sampled: trace.sampled } };
  return create(ChangeSchema, { operationId, caller, time: timestampFromMs(Math.round(timeMs)), ...ids });
}
