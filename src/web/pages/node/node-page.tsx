/** One node: its state and why, what it uses, its VMs, and what happened to it. */
import { type Node, NodeState } from "#gen/api/blixard/v1/node_pb.ts";
import { labelsText } from "#view/labels-text.ts";
import {
  clockText,
  heldByStopped,
  isUp,
  roundTripText,
  switchOffDetails,
  switchOffTitle,
  whyInState,
} from "#view/node-texts.ts";
import { parseSelection } from "#view/vm-selection.ts";
import { usePolled } from "../data/live-data.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import { Link } from "../parts/link.tsx";
import {
  Empty,
  Failure,
  Loaded,
  PageHeader,
  Paragraph,
  Properties,
  type Property,
  Section,
  Sentence,
  Time,
} from "../parts/parts.tsx";
import { Timeline } from "../parts/timeline.tsx";
import { BytesUsed, CpuUsed, Titled } from "../usage/usage-bars.tsx";
import { UsageSection } from "../usage/usage-section.tsx";
import { useVmList, VmTable } from "../vm/vm-table.tsx";
import { NodeMark, Reserved } from "./node-table.tsx";

const EXPLAIN_INTERVAL_MS = 15_000;

export function NodePage({ id, search }: { readonly id: string; readonly search: string }) {
  const all = usePolled(({ nodes }, call) => nodes.listNodes({}, call));
  return (
    <>
      {all.value === undefined && all.failure !== undefined ? <PageHeader title={id} /> : null}
      <Loaded of={all}>
        {({ nodes }) => {
          const node = nodes.find((candidate) => candidate.id === id);
          return node === undefined ? (
            <Unknown id={id} />
          ) : (
            <NodeDetails node={node} search={search} onChange={all.reload} />
          );
        }}
      </Loaded>
    </>
  );
}

interface NodeProps {
  readonly node: Node;
  readonly onChange: () => void;
}

function NodeDetails({ node, search, onChange }: NodeProps & { readonly search: string }) {
  const { id } = node;
  const explained = usePolled(({ explain }, call) => explain.explainNode({ node: id }, call), {
    revision: `${node.state}/${node.schedulable}/${node.draining}`,
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  const list = useVmList(parseSelection(search), id);
  return (
    <>
      <NodeHeader node={node} summary={explained.value?.summary ?? ""} onChange={onChange} />
      {node.draining && !node.removed ? <Drain id={id} /> : null}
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
        <Settings node={node} />
      </div>
    </>
  );
}

const resources = [
  ["vcpus", "CPU"],
  ["memoryBytes", "Memory"],
  ["diskBytes", "Disk"],
] as const;

function NodeHeader({ node, summary, onChange }: NodeProps & { readonly summary: string }) {
  const changes = useChanges(onChange);
  const { id, draining, removed, schedulable } = node;
  const changeOf = (verb: "cordon" | "uncordon" | "drain", answer: string, consequence?: string): Change => ({
    title: `${answer} ${id}?`,
    consequence,
    command: () => `blixard node ${verb} ${id}`,
    answer,
    run: ({ nodes }, { operationId }) => nodes[`${verb}Node`]({ node: id, operationId }),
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
      <Link class="button" href={`/doctor?node=${encodeURIComponent(id)}`}>
        Doctor
      </Link>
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

function Settings({ node }: { readonly node: Node }) {
  const properties: readonly Property[] = [
    ["Held by stopped VMs", heldByStopped(node)],
    ["Runs under", `${node.driver} ${node.accelerator === "none" ? "" : node.accelerator}`.trim()],
    ["Why", isUp(node) ? whyInState(node) : ""],
    ["Hypervisor", node.hypervisorVersion],
    ["Labels", labelsText(node.labels)],
    ["Round trip", roundTripText(node)],
    ["Clock", clockText(node)],
    ["Version", node.version],
  ];
  return (
    <Section title="Settings">
      <Properties of={properties} />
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
