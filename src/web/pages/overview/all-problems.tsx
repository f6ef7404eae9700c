/** Collects the problems of the cluster, and of all projects that the user may see. */
import type { CallOptions } from "@connectrpc/connect";
import { forEachConcurrently } from "#base/concurrency.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { nounOf } from "#kinds/kind.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { isUp } from "#view/node-texts.ts";
import { networkProblemTexts } from "#view/object-texts.ts";
import { listProblems, type WarnedObject, withWarnings } from "#view/problems.ts";
import { usePolled } from "../data/live-data.ts";
import { type NodeCalls, toFailure } from "../data/node-calls.ts";
import type { ClusterState } from "../node/node-table.tsx";
import { Loaded, Warnings } from "../parts/parts.tsx";
import { ProblemList } from "../parts/problem-list.tsx";

/** The page reads so many objects with warnings of each kind, and asks about so many nodes and networks. */
const LIMIT = 100;
const NODES_INTERVAL_MS = 30_000;
/** A browser has six connections, and a node that hangs must not take them all. */
const CONCURRENT_QUESTIONS = 2;

interface AllProblemsProps {
  /** Users of single projects do not see the cluster. */
  readonly state: ClusterState | undefined;
  readonly isCurrent: boolean;
}

export function AllProblems({ state, isCurrent }: AllProblemsProps) {
  const nodeIds = state?.nodes.filter(isUp).map(({ id }) => id) ?? [];
  const stored = usePolled(readWarnings);
  const asked = usePolled((calls, call) => askNodes(calls, call, nodeIds), {
    revision: nodeIds.join(),
    intervalMs: NODES_INTERVAL_MS,
  });
  const answers = [stored.value, asked.value].filter((answer) => answer !== undefined);
  const problems = listProblems({
    ...state,
    ...stored.value,
    ...asked.value,
    objects: answers.flatMap(({ objects }) => objects),
  });
  const gaps = answers.flatMap((answer) => answer.gaps);
  const failure = stored.failure ?? asked.failure;
  // With old or incomplete data, nobody knows that there is no problem.
  const isFine = problems.length + gaps.length === 0 && isCurrent && failure === undefined;
  return (
    <>
      <ProblemList problems={problems} />
      <Warnings of={gaps} />
      <Loaded of={{ value: stored.value && asked.value, failure }}>
        {() => isFine && <NoProblems knowsNodes={state !== undefined} />}
      </Loaded>
    </>
  );
}

/** Reads what a server knows by itself. `gaps` says what was left out. */
async function readWarnings(calls: NodeCalls, call: CallOptions) {
  const { troubles, truncated } = await calls.vms.summarizeVms({ allProjects: true }, call);
  const objects: WarnedObject[] = [];
  const gaps = truncated ? ["More VMs have problems than this page shows."] : [];
  for (const kind of allKinds) {
    const page = await calls.objects(kind).list({ allProjects: true, hasWarnings: true, pageSize: LIMIT }, call);
    objects.push(...page.items.map((object) => withWarnings(kind, object)));
    if (page.nextPageToken !== "") gaps.push(`More ${nounOf(kind.plural)} have problems than this page shows.`);
  }
  return { troubles, objects, gaps };
}

/** Only the nodes know what `node get` and `network check` show. */
async function askNodes(calls: NodeCalls, call: CallOptions, nodeIds: readonly string[]) {
  const networks = await calls.objects(networkKind).list({ allProjects: true, pageSize: LIMIT }, call);
  const nodeReports = await askEach(nodeIds.slice(0, LIMIT), (node) => calls.nodes.getNode({ node }, call));
  const objects = await askEach(networks.items, async ({ metadata }): Promise<WarnedObject> => {
    const report = await calls.connections.inspectNetwork({ project: metadata.project, name: metadata.name }, call);
    return { kind: networkKind, metadata, warnings: networkProblemTexts(report), isFailing: true };
  });
  const gaps = [
    ...(nodeIds.length > LIMIT ? [`Only the first ${LIMIT} nodes were asked for their failing tasks.`] : []),
    ...(networks.nextPageToken === "" ? [] : [`Only the first ${LIMIT} networks were checked on their nodes.`]),
  ];
  return { nodeReports, objects, gaps };
}

/** Keeps the order of the subjects, and leaves out those that were deleted meanwhile. */
async function askEach<Subject, Answer>(
  subjects: readonly Subject[],
  ask: (subject: Subject) => Promise<Answer>,
): Promise<readonly Answer[]> {
  const answers = new Map<Subject, Answer>();
  await forEachConcurrently(subjects, CONCURRENT_QUESTIONS, async (subject) => {
    try {
      answers.set(subject, await ask(subject));
    } catch (error) {
      if (!["OBJECT_NOT_FOUND", "NODE_NOT_FOUND"].includes(toFailure(error).code)) throw error;
    }
  });
  return subjects.flatMap((subject) => answers.get(subject) ?? []);
}

function NoProblems({ knowsNodes }: { readonly knowsNodes: boolean }) {
  return (
    <div class="notice" data-kind="fine">
      <p>
        <strong>No problems.</strong> {knowsNodes ? "Every node responds, every" : "Every"} VM is in the state that was
        requested, and nothing has a warning.
      </p>
    </div>
  );
}
