/** Validates and stores silences. The leader deletes those that have ended. */
import { create } from "@bufbuild/protobuf";
import { type Silence, SilenceSchema } from "#gen/api/blixard/v1/problem_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { isProjectKind } from "#kinds/kind.ts";
import { describePrincipal, hasRole, maySee, type Principal, requireRole } from "#model/access/principal.ts";
import { describe, hasControlCharacter, invalid } from "#model/names.ts";
import { projectOrDefault } from "#model/project.ts";
import { readBack } from "#store/cache/read-back.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { deleteSilence, putSilence } from "#store/repositories/problem-repository.ts";
import { timeToMessage } from "#wire/common-codec.ts";
import type { AdmissionOptions } from "../admission.ts";
import { beginOperation, type Request } from "../request.ts";
import { ID_LENGTH } from "./finding.ts";
import { isOfPresentProject, listSilences, OF_CLUSTER, projectIdOf } from "./list-problems.ts";

export const silenceLimits = {
  ofProject: 100,
  reasonLength: 200,
  minimumMs: 1_000,
  maximumMs: 90 * 24 * 3_600_000,
} as const;

const PROBLEM_ID = new RegExp(`^[0-9a-f]{${ID_LENGTH}}$`);
const SUBJECT = /^(?:cluster|[a-z-]{1,32}\/[\w.-]{1,253})$/;

export type Silences = ReturnType<typeof createSilences>;

type SilenceRequest = Request & { readonly target: string; readonly principal: Principal };

export function createSilences(options: Omit<AdmissionOptions, "telemetry"> & { readonly store: KeyValueStore }) {
  const { store, cache, clock } = options;

  function begin(request: SilenceRequest, action: string, content: object) {
    const project = authorize(cache.snapshot(), request);
    const operation = beginOperation(options, request.operationId, action, { target: request.target, ...content });
    return { project, operation: project === OF_CLUSTER ? operation : { ...operation, project } };
  }

  return {
    /** @throws BlixardError INVALID_ARGUMENT, PROBLEM_NOT_FOUND, PERMISSION_DENIED, TOO_MANY_REQUESTS, STORE_* */
    async create(
      request: SilenceRequest & { readonly reason: string; readonly durationMs: number },
      signal: AbortSignal,
    ) {
      const { target, durationMs, caller = "" } = request;
      const reason = parseReason(request.reason);
      checkDuration(durationMs);
      const { project, operation } = begin(request, "create silence", { reason, durationMs });
      const plan = (): Silence => {
        const view = cache.snapshot();
        const projectId = projectIdOf(view, project);
        if (projectId === undefined || !hasSubject(view, project, target)) throw problemNotFound(target);
        checkRoom(view, project, target, operation.timeMs);
        const times = {
          startTime: timeToMessage(operation.timeMs),
          endTime: timeToMessage(operation.timeMs + durationMs),
        };
        return create(SilenceSchema, { target, project, projectId, reason, caller, ...times });
      };
      const { answer, revision } = await putSilence(store, operation, plan, signal);
      await readBack(cache, clock, revision, signal);
      return answer;
    },
    /** @throws BlixardError INVALID_ARGUMENT, PROBLEM_NOT_FOUND, PERMISSION_DENIED, STORE_* */
    async delete(request: SilenceRequest, signal: AbortSignal): Promise<void> {
      const { project, operation } = begin(request, "delete silence", {});
      await readBack(cache, clock, await deleteSilence(store, operation, { ...request, project }, signal), signal);
    },
  };
}

/** Returns the project of the target. */
function authorize(view: StoreView, request: SilenceRequest): string {
  const { principal, target } = request;
  const project = projectOfTarget(view, request);
  const isVisible = project === OF_CLUSTER ? hasRole(principal, "viewer") : maySee(principal, project ?? "");
  if (project === undefined || !isVisible) throw problemNotFound(target);
  if (project !== OF_CLUSTER) requireRole(principal, "operator", project);
  else if (!hasRole(principal, "operator")) {
    throw new BlixardError(
      "PERMISSION_DENIED",
      `${describePrincipal(principal)} may not silence the cluster's problems`,
      {
        hint: "That needs the role operator in the whole cluster.",
      },
    );
  }
  return project;
}

function projectOfTarget(view: StoreView, { target, project }: SilenceRequest): string | undefined {
  if (PROBLEM_ID.test(target)) {
    const problems = view.problems.values().filter(({ value }) => value.id === target);
    const silences = view.silences.values().filter(({ value }) => value.target === target);
    return [...problems, ...silences].find(({ value }) => isOfPresentProject(view, value))?.value.project;
  }
  if (!SUBJECT.test(target)) {
    const hint = "Give an ID from `blixard problems`, or a subject such as node/n2, group/web or vm/db.";
    throw invalid("target", `${describe(target)} is neither the ID of a problem nor a subject`, hint);
  }
  const [kind = "", name = ""] = target.split("/");
  if (kind === "cluster" || kind === "node") return OF_CLUSTER;
  return isProjectKind({ name: kind }) ? name : projectOrDefault(project);
}

/** A silence with a typing error would silence nothing. */
function hasSubject(view: StoreView, project: string, target: string): boolean {
  const [kindName = "", name] = target.split("/");
  if (name === undefined) return true;
  if (kindName === "node") return view.node(name) !== undefined || view.nodeKeys.has(name);
  if (kindName === "vm") return view.findVm(name, project)?.intent.name === name;
  if (kindName === "apply") return view.applies.get(name)?.value.apply.projects.includes(project) === true;
  const kind = kindNamed(kindName);
  return kind !== undefined && view.object(kind, project, name) !== undefined;
}

function checkRoom(view: StoreView, project: string, target: string, nowMs: number): void {
  const others = listSilences(view, nowMs, (each) => each === project).filter((each) => each.target !== target);
  if (others.length < silenceLimits.ofProject) return;
  throw new BlixardError("TOO_MANY_REQUESTS", `there are ${others.length} silences already`, {
    hint: "`blixard problems --silences` lists them, and `blixard unsilence` ends one.",
  });
}

function parseReason(given: string): string {
  const reason = given.trim();
  if (reason !== "" && reason.length <= silenceLimits.reasonLength && !hasControlCharacter(reason)) return reason;
  const hint = `Say why in one line of at most ${silenceLimits.reasonLength} characters.`;
  throw invalid("reason", reason === "" ? "a silence needs a reason" : "the reason is not one short line", hint);
}

function checkDuration(durationMs: number): void {
  const { minimumMs, maximumMs } = silenceLimits;
  if (durationMs >= minimumMs && durationMs <= maximumMs) return;
  const hint = `Use ${formatDuration(minimumMs)} to ${formatDuration(maximumMs)}.`;
  throw invalid("duration", durationMs === 0 ? "a silence needs an end" : "the duration is out of range", hint);
}

function problemNotFound(target: string): BlixardError {
  return new BlixardError("PROBLEM_NOT_FOUND", `there is no problem or subject ${target}`, {
    field: "target",
    hint: "`blixard problems` lists the problems with their IDs.",
  });
}
