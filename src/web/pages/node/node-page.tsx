/** One node: its state and why, what it uses, its VMs, and what happened to it. */
import {
  type FailingTask,
  type GetNodeResponse,
  type Node,
  NodeService,
  NodeState,
} from "#gen/api/blixard/v1/node_pb.ts";
import {
  clockText,
  heldByStopped,
  isUp,
  nextAttemptText,
  nodeProperties,
  roundTripText,
  switchOffDetails,
  switchOffTitle,
  taskErrorText,
  usableModels,
} from "#view/node-texts.ts";
import type { Property } from "#view/property.ts";
import { parseSelection } from "#view/vm-selection.ts";
import { useMay } from "../data/caller.ts";
import { usePolled } from "../data/live-data.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import { Link } from "../parts/link.tsx";
import { Empty, Failure, Loaded, PageHeader, Paragraph, Properties, Section, Sentence, Time } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { EXPLAIN_INTERVAL_MS, Timeline } from "../parts/timeline.tsx";
import { EndedProblems, OpenProblems } from "../problem/subject-problems.tsx";
import { BytesUsed, CpuUsed, Titled } from "../usage/usage-bars.tsx";
import { UsageSection } from "../usage/usage-section.tsx";
import { useVmList, VmTable } from "../vm/vm-table.tsx";
import { NodeMark, Reserved } from "./node-table.tsx";

export function NodePage({ id, search }: { readonly id: string; readonly search: string }) {
  const found = usePolled(({ nodes }, call) => nodes.getNode({ node: id }, call));
  if (found.failure?.code === "NODE_NOT_FOUND") return <Unknown id={id} />;
  return (
    <>
      {found.value === undefined && found.failure !== undefined ? <PageHeader title={id} /> : null}
      <Loaded of={found}>
        {(report) =>
          report.node && <NodeDetails node={report.node} report={report} search={search} onChange={found.reload} />
        }
      </Loaded>
    </>
  );
}

interface NodeProps {
  readonly node: Node;
  readonly onChange: () => void;
}

interface DetailsProps extends NodeProps {
  readonly report: GetNodeResponse;
  readonly search: string;
}

function NodeDetails({ node, report, search, onChange }: DetailsProps) {
  const { id } = node;
  const explained = usePolled(({ explain }, call) => explain.explainNode({ node: id }, call), {
    revision: `${node.state}/${node.schedulable}/${node.draining}`,
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  const list = useVmList(parseSelection(search), id);
  return (
    <>
      <NodeHeader node={node} summary={explained.value?.summary ?? ""} onChange={onChange} />
      <OpenProblems subject={`node/${id}`} />
      {node.draining && !node.removed ? <Drain id={id} /> : null}
      <FailingTasks tasks={report.failingTasks} />
      {isUp(node) ? (
        <UsageSection
          load={({ usage }, history, call) => usage.getNodeUsage({ node: id, history }, call)}
          entries={explained.value?.entries}
          note="Waiting, network and disk are the sums of its VMs."
        >
          {({ current }) =>
            current?.usage && (
              <>
                <Titled title="CPU">
                  <CpuUsed amount={current.usage.cpu} total={current.cpus} />
                </Titled>
                <Titled title="Memory">
                  <BytesUsed amount={current.usage.memoryBytes} total={current.memoryLimitBytes} />
                </Titled>
              </>
            )
          }
        </UsageSection>
      ) : null}
      <Section title="VMs">
        <div class="bars">
          {resources.map(([resource, title]) => (
            <Titled key={resource} title={title}>
              <Reserved node={node} resource={resource} />
            </Titled>
          ))}
        </div>
        <VmTable list={list} hidesNode whenEmpty={<p class="muted">No VM is on this node.</p>} />
      </Section>
      <div class="columns">
        <Timeline explained={explained} />
        <Settings node={node} report={report} />
      </div>
      <EndedProblems subject={`node/${id}`} />
    </>
  );
}

const resources = [
  ["vcpus", "CPU"],
  ["memoryBytes", "Memory"],
  ["diskBytes", "Disk"],
] as const;

const policyResults = {
  cordon: "gets no new VMs, and keeps those that it has",
  uncordon: "gets new VMs again",
  drain: "is being drained. This page says when its machine can be switched off",
};

function NodeHeader({ node, summary, onChange }: NodeProps & { readonly summary: string }) {
  const changes = useChanges(onChange);
  const mayDiagnose = useMay()(NodeService.method.diagnoseNode);
  const { id, draining, removed, schedulable } = node;
  const changeOf = (verb: keyof typeof policyResults, answer: string, consequence?: string): Change => ({
    method: NodeService.method[`${verb}Node`],
    title: `${answer} ${id}?`,
    consequence,
    command: () => `blixard node ${verb} ${id}`,
    answer,
    async run({ nodes }, { operationId }) {
      await nodes[`${verb}Node`]({ node: id, operationId });
      return { text: `${id} ${policyResults[verb]}.` };
    },
  });
  const cordon = schedulable
    ? changeOf("cordon", "Cordon")
    : changeOf("uncordon", draining ? "End the drain" : "Uncordon");
  const drain = changeOf(
    "drain",
    "Drain",
    "Its VMs move to other nodes, a few at a time. One that cannot move while it runs is stopped and started there, or stays if its disks or its saved memory are here.",
  );
  const buttons = (
    <>
      {mayDiagnose && isUp(node) && (
        <Link class="button" href={`/doctor?node=${encodeURIComponent(id)}`}>
          Doctor
        </Link>
      )}
      <ChangeButton changes={changes} change={cordon} />
      {draining ? null : <ChangeButton changes={changes} change={drain} />}
    </>
  );
  return (
    <PageHeader title={id} aside={removed || node.state === NodeState.JOINING ? undefined : buttons}>
      <p class="standing">
        <NodeMark node={node} />
        {isUp(node) ? (
          <span class="muted">
            <Time at={node.startTime} isDuration />
          </span>
        ) : null}
      </p>
      <p class="answer">
        {summary === "" ? null : <span class="muted">Why:</span>} <Sentence text={summary} />
      </p>
      {changes.dialog}
    </PageHeader>
  );
}

/** Shows whether the machine of a drained node can be switched off, and if not, why. */
function Drain({ id }: { readonly id: string }) {
  const { value, failure } = usePolled(({ nodes }, call) => nodes.getDrain({ node: id }, call));
  // An earlier answer must not go on saying that the machine can be switched off.
  if (failure !== undefined) return <Failure error={failure} />;
  if (value?.switchOff === undefined) return null;
  return (
    <Section title={switchOffTitle(id, value.switchOff)}>
      {switchOffDetails(value.switchOff).map((text) => (
        <Paragraph class="muted" key={text} text={text} />
      ))}
    </Section>
  );
}

const taskColumns: readonly Column<FailingTask>[] = [
  { title: "Task", kind: "name", cell: ({ name }) => name },
  { title: "For", shownFrom: "medium", cell: ({ subject }) => subject },
  { title: "Error", kind: "prose", cell: (task) => <Sentence text={taskErrorText(task)} /> },
  { title: "In a row", kind: "number", shownFrom: "medium", cell: ({ failures }) => failures },
  { title: "Last failure", shownFrom: "medium", cell: ({ errorTime }) => <Time at={errorTime} /> },
  { title: "Next attempt", shownFrom: "wide", cell: (task) => nextAttemptText(task, Date.now()) },
];

function FailingTasks({ tasks }: { readonly tasks: readonly FailingTask[] }) {
  if (tasks.length === 0) return null;
  return (
    <Section title="Failing background tasks">
      <Table label="Tasks" columns={taskColumns} rows={tasks} keyOf={(task) => String(tasks.indexOf(task))} />
    </Section>
  );
}

/** The header and the bars have these lines of `node get`. */
const shownElsewhere = new Set(["Node", "State", "Up", "vCPUs", "Memory", "Disk"]);

function Settings({ node, report }: Pick<DetailsProps, "node" | "report">) {
  const properties: readonly Property[] = [
    ...nodeProperties(report, Date.now()).filter(([title]) => !shownElsewhere.has(title)),
    ["Held by stopped VMs", heldByStopped(node)],
    ["Round trip", roundTripText(node)],
    ["Clock", clockText(node)],
  ];
  const models = usableModels(node).map(({ name, aliases }) => [name, ...aliases].join(" or "));
  return (
    <Section title="Settings">
      <Properties of={properties} />
      {models.length === 0 ? null : (
        <details>
          <summary>Processor models for guests, the best first</summary>
          <Paragraph text={models.join(", ")} />
        </details>
      )}
    </Section>
  );
}

function Unknown({ id }: { readonly id: string }) {
  return (
    <Empty>
      <h1>There is no node {id}</h1>
      <Link href="/nodes">Show all nodes</Link>
    </Empty>
  );
}
