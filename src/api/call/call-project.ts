/**
 * Decides which project a request is about, and checks the caller's role in it. Handlers get the request with this
 * project, and look for objects only there. `MethodScope` in the API describes the rules.
 *
 * A method without the field `project` needs a role in the whole cluster. So a new method is closed to users of single
 * projects until somebody opens it.
 */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import type { StreamRequest, UnaryRequest } from "@connectrpc/connect";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import {
  allRights,
  defaultProjectOf,
  hasRight,
  hasRole,
  isUserRole,
  maySee,
  ownProjects,
  type Principal,
  type ProjectSelection,
  requireRole,
  type UserRole,
  userRoles,
} from "#model/access/principal.ts";
import { invalid } from "#model/names.ts";
import { projectNotFound } from "#model/not-found.ts";
import { parseProjectName } from "#model/project.ts";
import type { PrivateValues } from "#store/cache/project-directory.ts";
import type { Call, Refusal } from "./call.ts";
import { fieldsOf } from "./request-attributes.ts";

export interface ProjectDirectory {
  has(project: string): boolean;
  /** The project of the object with this ID. */
  projectOfId(id: string): string | undefined;
  /** The node that has this IP address. */
  nodeAt(address: string): string | undefined;
  /** Returns undefined if the VM, group or job with this ID, or the owner of that VM, no longer exists. */
  privateValuesOf(id: string): PrivateValues | undefined;
}

export type CallRequest = UnaryRequest | StreamRequest;
type Message = MessageShape<DescMessage>;

/** Fields that may have the ID of the object that a request is about. */
const REFERENCE_FIELDS = ["vm", "name", "ruleId"] as const;

/** @throws BlixardError INVALID_ARGUMENT, OBJECT_NOT_FOUND, PERMISSION_DENIED; for a stream, its first message does */
export function enterProject(request: CallRequest, call: Call | undefined, projects?: ProjectDirectory): CallRequest {
  // A call that is forwarded is public here. The server checks it.
  if (call === undefined || !call.rules.namesProject || call.rules.requiredRole === "public") return request;
  const enter = (message: Message): Message => {
    const fields = fieldsOf(message);
    const allProjects = fields["allProjects"] === true;
    const project = chooseProject(call, fields, projects);
    call.selection = { project, allProjects };
    checkRole(call);
    // Otherwise, a typing error would give an empty list.
    const isList = call.rules.scope === "project" && fields["allProjects"] === false;
    if (isList && projects?.has(project) === false) throw projectNotFound(project);
    if (belongsTo(call, call.selection)) call.span?.setAttributes({ "blixard.project.name": project });
    return Object.assign(message, { project });
  };
  return changeRequest(request, enter);
}

/** Returns a refusal if a call in progress must end because its caller now has other roles. */
export function recheckProject(call: Call, before: Principal): Refusal | undefined {
  const { selection, rules, latestPrincipal: now } = call;
  try {
    checkRole(call);
    // The handlers of these calls decide for several projects, by the roles that they have read once.
    const isForSeveral = selection?.allProjects === true || rules.scope === "any-project";
    if (!isForSeveral) return undefined;
    const hasLess = rules.requiredRole === "viewer" ? hasLost("viewer", now, before) : mayLess(now, before);
    if (!hasLess) return undefined;
    throw new BlixardError("PERMISSION_DENIED", "your roles have changed during the call", { hint: "Try again." });
  } catch (error) {
    return { reason: "auth", error: toBlixardError(error) };
  }
}

/** Empty if the caller has several projects, and the method needs none. */
function chooseProject(
  { latestPrincipal: principal, rules }: Call,
  fields: Readonly<Record<string, unknown>>,
  projects: ProjectDirectory | undefined,
): string {
  const named = fields["project"] === "" ? undefined : parseProjectName(fields["project"]);
  const reference = REFERENCE_FIELDS.map((name) => fields[name]).find((text) => typeof text === "string");
  const owner = reference === undefined ? undefined : projects?.projectOfId(reference);
  if (owner !== undefined && maySee(principal, owner)) return owner;
  // Handlers trust the field, and with all projects no role is checked in it.
  const isForAll = fields["allProjects"] === true;
  if (named !== undefined && (!isForAll || maySee(principal, named))) return named;
  const project = defaultProjectOf(principal);
  if (project !== undefined || isForAll || rules.scope === "any-project") return project ?? "";
  throw invalid(
    "project",
    `you have several projects: ${ownProjects(principal).join(", ")}`,
    "Choose one with --project, or for all commands with `blixard context use --project NAME`.",
  );
}

/** The call is about nothing else, so the users of the project may see its span. */
function belongsTo({ latestPrincipal: principal, rules }: Call, { project, allProjects }: ProjectSelection): boolean {
  if (rules.scope === "project" && !allProjects) return true;
  return !hasRole(principal, "viewer") && ownProjects(principal).join() === project;
}

function checkRole({ rules: { scope, requiredRole }, selection, latestPrincipal }: Call): void {
  if (scope !== "project" || selection === undefined || selection.allProjects) return;
  if (isUserRole(requiredRole)) requireRole(latestPrincipal, requiredRole, selection.project);
}

function hasLost(role: UserRole, now: Principal, before: Principal): boolean {
  const places = [undefined, ...ownProjects(before)];
  return places.some((project) => hasRole(before, role, project) && !hasRole(now, role, project));
}

function mayLess(now: Principal, before: Principal): boolean {
  const hasLostRight = allRights.some((right) => hasRight(before, right) && !hasRight(now, right));
  return hasLostRight || userRoles.some((role) => hasLost(role, now, before));
}

/** Changes the only message of a request, or the first one of a stream. */
function changeRequest(request: CallRequest, change: (message: Message) => Message): CallRequest {
  return request.stream
    ? { ...request, message: changeFirst(request.message, change) }
    : { ...request, message: change(request.message) };
}

export async function* changeFirst(
  messages: AsyncIterable<Message>,
  change: (message: Message) => Message,
): AsyncGenerator<Message> {
  let isFirst = true;
  for await (const message of messages) {
    yield isFirst ? change(message) : message;
    isFirst = false;
  }
}
