/** One node: its state and why, its VMs, and what happened to it. */
import { useState } from "preact/hooks";
import type { Node } from "#gen/api/blixard/v1/node_pb.ts";
import type { BlixardError } from "#base/errors.ts";
import {
  clockText,
  heldByStopped,
  isUp,
  labelsText,
  roundTripText,
  switchOffDetails,
  switchOffTitle,
  whyInState,
} from "#view/node-texts.ts";
import { formatSelection, parseSelection, selectVms } from "#view/vm-selection.ts";
import type { PageProps } from "./page-props.ts";
import { Confirmation, type Question } from "./confirmation.tsx";
import { usePolled } from "./live-data.ts";
import { type NodeCalls, toFailure } from "./node-calls.ts";
import { CpuUsage, DiskUsage, MemoryUsage, NodeMark } from "./node-table.tsx";
import { Failure, Loading, PropertyRows, Section, Sentence, Time } from "./parts.tsx";
import { Timeline } from "./timeline.tsx";
import { VmTable } from "./vm-table.tsx";

const INTERVAL_MS = 4_000;
const EXPLAIN_INTERVAL_MS = 15_000;

export function NodePage({ calls, all, search, setSearch, id }: PageProps & { readonly id: string }) {
  const nodes = usePolled((signal) => calls.nodes.listNodes({}, { signal }), { key: "nodes", intervalMs: INTERVAL_MS });
  const node = nodes.value?.nodes.find((candidate) => candidate.id === id);
  const revision = `${node?.state}/${node?.schedulable}/${node?.draining}`;
  const explained = usePolled((signal) => calls.explain.explainNode({ node: id }, { signal }), {
    key: id,
    revision,
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  // Usually, all calls fail for the same reason, which is shown already.
  const failure = all.failure === undefined && nodes.failure !== undefined ? <Failure error={nodes.failure} /> : null;
  if (nodes.value === undefined) return failure ?? (all.failure === undefined ? <Loading /> : null);
  if (node === undefined) return <Unknown id={id} />;
  const selection = parseSelection(search);
  const vms = selectVms(all.vms?.values() ?? [], { ...selection, node: id });
  return (
    <>
      {failure}
      <NodeHeader calls={calls} node={node} summary={explained.value?.summary ?? ""} onChange={nodes.reload} />
      {node.draining && !node.removed ? <Drain calls={calls} id={id} /> : null}
      <Section title="VMs">
        {all.vms === undefined ? (
          <Loading />
        ) : vms.length === 0 ? (
          <p class="reason">No VM is on this node.</p>
        ) : (
          <VmTable vms={vms} selection={selection} onSelect={(next) => setSearch(formatSelection(next))} hidesNode />
        )}
      </Section>
      <div class="columns">
        <div>
          <Timeline explained={explained} />
        </div>
        <div>
          <Properties node={node} />
        </div>
      </div>
    </>
  );
}

interface NodeHeaderProps {
  readonly calls: NodeCalls;
  readonly node: Node;
  readonly summary: string;
  readonly onChange: () => void;
}

function NodeHeader({ calls, node, summary, onChange }: NodeHeaderProps) {
  const [failure, setFailure] = useState<BlixardError>();
  const [question, setQuestion] = useState<Question>();
  const [isChanging, setChanging] = useState(false);
  const { id, draining, removed, schedulable } = node;
  const change = async (method: "cordonNode" | "uncordonNode" | "drainNode"): Promise<void> => {
    setFailure(undefined);
    setChanging(true);
    try {
      await calls.nodes[method]({ node: id, operationId: crypto.randomUUID() });
      onChange();
    } catch (error) {
      setFailure(toFailure(error));
    }
    setChanging(false);
  };
  const askToDrain = (): void =>
    setQuestion({
      title: `Drain ${id}?`,
      consequence:
        "Its VMs move to other nodes, a few at a time. One that cannot move while it runs is stopped and started there, or stays if its disks or its saved memory are here.",
      command: `blixard node drain ${id}`,
      answer: "Drain",
      isDangerous: false,
      onConfirm: () => void change("drainNode"),
    });
  return (
    <header class="subject">
      <div>
        <h1>{node.id}</h1>
        <p class="standing">
          <NodeMark node={node} />
          {isUp(node) ? (
            <span class="since">
              <Time at={node.startTime} isDuration />
            </span>
          ) : null}
        </p>
        <p class="answer">
          {summary === "" ? null : <span>Why</span>} <Sentence text={summary} />
        </p>
      </div>
      <div class="actions">
        <button
          type="button"
          disabled={isChanging || removed}
          onClick={() => void change(schedulable ? "cordonNode" : "uncordonNode")}
        >
          {schedulable ? "Cordon" : draining ? "End the drain" : "Uncordon"}
        </button>
        {draining || removed ? null : (
          <button type="button" disabled={isChanging} onClick={askToDrain}>
            Drain
          </button>
        )}
      </div>
      {question === undefined ? null : <Confirmation question={question} onClose={() => setQuestion(undefined)} />}
      {failure === undefined ? null : <Failure error={failure} onClose={() => setFailure(undefined)} />}
    </header>
  );
}

/** Whether the machine of a drained node can be switched off, and why not. */
function Drain({ calls, id }: { readonly calls: NodeCalls; readonly id: string }) {
  const { value, failure } = usePolled((signal) => calls.nodes.getDrain({ node: id }, { signal }), {
    key: id,
    intervalMs: INTERVAL_MS,
  });
  // An earlier answer must not go on saying that the machine can be switched off.
  if (failure !== undefined) return <Failure error={failure} />;
  if (value?.switchOff === undefined) return null;
  return (
    <Section title={switchOffTitle(id, value.switchOff)}>
      {switchOffDetails(value.switchOff).map((text) => (
        <p class="reason" key={text}>
          <Sentence text={text} />
        </p>
      ))}
    </Section>
  );
}

function Properties({ node }: { readonly node: Node }) {
  const texts: readonly (readonly [string, string])[] = [
    ["Held by stopped VMs", heldByStopped(node)],
    ["Runs under", `${node.driver} ${node.accelerator === "none" ? "" : node.accelerator}`.trim()],
    ["Why", isUp(node) ? whyInState(node) : ""],
    ["Hypervisor", node.hypervisorVersion],
    ["Labels", labelsText(node)],
    ["Round trip", roundTripText(node)],
    ["Clock", clockText(node)],
    ["Version", node.version],
  ];
  return (
    <Section title="Resources and settings">
      <dl>
        <div>
          <dt>vCPUs</dt>
          <dd>
            <CpuUsage node={node} />
          </dd>
        </div>
        <div>
          <dt>Memory</dt>
          <dd>
            <MemoryUsage node={node} />
          </dd>
        </div>
        <div>
          <dt>Disk</dt>
          <dd>
            <DiskUsage node={node} />
          </dd>
        </div>
        <PropertyRows of={texts} />
      </dl>
    </Section>
  );
}

function Unknown({ id }: { readonly id: string }) {
  return (
    <div class="empty">
      <h1>There is no node {id}</h1>
      <p>
        <a href="/">Show all nodes</a>
      </p>
    </div>
  );
}
