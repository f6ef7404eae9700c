/** ProblemService. */
import { toBinary } from "@bufbuild/protobuf";
import { durationMs } from "@bufbuild/protobuf/wkt";
import type { ServiceImpl } from "@connectrpc/connect";
import { listProblems, listSilences, OF_CLUSTER, rankOf, subjectText } from "#control/problems/list-problems.ts";
import { alarmProblem, leaderProblem, QUORUM_GRACE_MS, quorumProblem } from "#control/problems/quorum-problem.ts";
import {
  type ListProblemsRequest,
  type Problem,
  ProblemSchema,
  type ProblemService,
} from "#gen/api/blixard/v1/problem_pb.ts";
import { withDeadline } from "#base/waiting.ts";
import { hasRole, selectProjects } from "#model/access/principal.ts";
import { principalOf, requestOf } from "../../call/call.ts";
import type { ServerPorts } from "../../ports.ts";
import { NODE_TIMEOUT_MS } from "../ask-nodes.ts";
import { parsePageRequest, selectPage } from "../pages.ts";

export function createProblemHandler(ports: ServerPorts): ServiceImpl<typeof ProblemService> {
  const { cache, clock, silences } = ports;
  return {
    async listProblems(request, { values, signal }) {
      const pageRequest = parsePageRequest(request);
      const principal = principalOf(values);
      const isSelected = selectProjects(principal, request);
      const seesCluster = request.allProjects && hasRole(principal, "viewer");
      const sees = (project: string): boolean => (project === OF_CLUSTER ? seesCluster : isSelected(project));
      const unstored = await findUnstored(ports, signal);
      const [view, nowMs] = [cache.snapshot(), clock.now()];
      const withConsequences = request.withConsequences || request.id !== "" || request.subject !== "";
      const all = [
        ...unstored.map((problem) => (hasRole(principal, "viewer") ? problem : withoutDetails(problem))),
        ...listProblems(view, nowMs, { sees, withEnded: request.withEnded, withConsequences }),
      ];
      const page = selectPage(select(all, request), pageRequest, {
        nameOf: rankOf,
        bytesOf: (problem) => toBinary(ProblemSchema, problem).length,
      });
      const isFirstPage = pageRequest.after === undefined;
      return {
        problems: page.items,
        nextPageToken: page.nextToken,
        silences: isFirstPage ? [...listSilences(view, nowMs, sees)] : [],
      };
    },
    async createSilence({ target, reason, duration, ...request }, context) {
      const principal = principalOf(context.values);
      const input = { target, reason, durationMs: duration === undefined ? 0 : durationMs(duration), principal };
      return { silence: await silences.create({ ...requestOf(request, context), ...input }, context.signal) };
    },
    async deleteSilence({ target, ...request }, context) {
      const principal = principalOf(context.values);
      await silences.delete({ ...requestOf(request, context), target, principal }, context.signal);
      return {};
    },
  };
}

/** With one of these, the stored list is not kept up to date. */
async function findUnstored(ports: ServerPorts, signal: AbortSignal): Promise<readonly Problem[]> {
  const { cache, nodeId } = ports;
  const noQuorum = quorumProblem(cache.snapshot(), nodeId, cache.outdatedSinceMs(QUORUM_GRACE_MS));
  if (noQuorum !== undefined) return [noQuorum];
  const problem = alarmProblem(await readAlarms(ports, signal)) ?? leaderProblem(cache.snapshot());
  return problem === undefined ? [] : [problem];
}

async function readAlarms({ consensus, clock }: ServerPorts, signal: AbortSignal): Promise<readonly string[]> {
  // A store that does not answer becomes a lost quorum in a moment.
  const members = await withDeadline(clock, NODE_TIMEOUT_MS, signal, (until) => consensus.members(until)).catch(
    () => [],
  );
  return members.flatMap(({ nodeId, name, alarms }) => alarms.map((alarm) => `${nodeId ?? name}: ${alarm}`));
}

/** The users of a project must not read an old list as "no problems", but the servers are not their concern. */
function withoutDetails(problem: Problem): Problem {
  const reason = "Until that ends, this list is not kept up to date, and changes may fail.";
  return { ...problem, reason, advice: "Tell an administrator of the cluster.", path: "/" };
}

function select(problems: readonly Problem[], request: ListProblemsRequest): readonly Problem[] {
  const { id, subject, withConsequences } = request;
  const ofSubject = subject === "" ? problems : problems.filter((problem) => subjectText(problem) === subject);
  if (id === "") return ofSubject;
  const ids = new Set([id]);
  for (let size = 0; withConsequences && size < ids.size;) {
    size = ids.size;
    for (const problem of problems) if (ids.has(problem.causedBy)) ids.add(problem.id);
  }
  return ofSubject.filter((problem) => ids.has(problem.id));
}
