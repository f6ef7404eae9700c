/** The first tab of a VM: what it uses, what happened to it, and its log. */
import type { GetVmUsageResponse } from "#gen/api/blixard/v1/usage_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { groupRefusals } from "#model/vm/refusal-groups.ts";
import { countText } from "#view/counts.ts";
import { timestampText } from "#view/time.ts";
import {
  checksText,
  lastExitText,
  migrationText,
  moveText,
  pendingText,
  portsOf,
  portsText,
  roomHint,
  waitsForRoom,
} from "#view/vm-texts.ts";
import { usePolled } from "../data/live-data.ts";
import { NodeLink } from "../parts/node-link.tsx";
import { Paragraph, Properties, type Property, Section, Sentence } from "../parts/parts.tsx";
import { Timeline } from "../parts/timeline.tsx";
import { BytesUsed, CpuUsed, Titled, VmMemoryUsed } from "../usage/usage-bars.tsx";
import { UsageSection } from "../usage/usage-section.tsx";
import { VmLog } from "./vm-log.tsx";

const EXPLAIN_INTERVAL_MS = 15_000;

export function VmOverview({ vm, revision }: { readonly vm: Vm; readonly revision: string }) {
  const { id, status } = vm;
  const explained = usePolled(({ explain }, call) => explain.explainVm({ vm: id }, call), {
    revision,
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  const isPlaced = (status?.nodeId ?? "") !== "";
  return (
    <>
      <Refusals vm={vm} />
      {isPlaced ? (
        <UsageSection
          load={({ usage }, history, call) => usage.getVmUsage({ vm: id, history }, call)}
          entries={explained.value?.entries}
        >
          {presentUsage}
        </UsageSection>
      ) : null}
      <div class="columns">
        <Timeline explained={explained} />
        <div>
          <Status vm={vm} />
          {isPlaced ? <VmLog vm={id} startedAt={timestampText(status?.startTime)} /> : null}
        </div>
      </div>
    </>
  );
}

function presentUsage({ current, fileSystems }: GetVmUsageResponse) {
  const { cpu, guestMemoryBytes } = current?.usage ?? {};
  return (
    current?.usage && (
      <>
        <Titled title="CPU">
          <CpuUsed amount={cpu} total={current.vcpus} />
        </Titled>
        <Titled title={guestMemoryBytes === undefined ? "Memory" : "Memory in the guest"}>
          <VmMemoryUsed of={current} />
        </Titled>
        {fileSystems.map(({ mountPoint, usedBytes, sizeBytes }, index) => (
          <Titled key={index} title={`File system ${mountPoint}`}>
            <BytesUsed amount={usedBytes} total={sizeBytes} />
          </Titled>
        ))}
      </>
    )
  );
}

/** Shows why each node was not suitable. */
function Refusals({ vm }: { readonly vm: Vm }) {
  const refusals = groupRefusals(vm.status?.refusals ?? []);
  if (refusals.length === 0) return null;
  return (
    <Section title="No node is suitable">
      <ul class="refusals">
        {refusals.map(({ nodeIds, reason, text }) => (
          <li key={text}>
            <span>
              {nodeIds.map((nodeId, index) => [index === 0 ? "" : ", ", <NodeLink key={nodeId} id={nodeId} />])}
            </span>
            <span>
              <Sentence text={text || reason} />
            </span>
          </li>
        ))}
      </ul>
      {waitsForRoom(vm) ? <Paragraph class="muted" text={roomHint(vm)} /> : null}
    </Section>
  );
}

function Status({ vm }: { readonly vm: Vm }) {
  const { status, spec } = vm;
  const exit = status?.lastExit;
  const properties: readonly Property[] = [
    ["Warnings", status?.warnings.join(" ") ?? ""],
    ["Image", spec?.image ?? ""],
    ["Size", `${countText(spec?.vcpus ?? 0, "vCPU")}, ${approximateSize(spec?.memoryBytes ?? 0n)} of memory`],
    ["Address", vm.address],
    ["Checks", checksText(vm)],
    ["Ports", portsText(portsOf(vm))],
    ["Pending", pendingText(vm)],
    ["Moved", moveText(vm)],
    ["Not moved", migrationText(vm)],
    ["Last exit", lastExitText(vm)],
    ["Exit details", exit?.detail ?? ""],
    ["Restarts", status?.restarts ? String(status.restarts) : ""],
  ];
  return (
    <Section title="Status">
      <Properties of={properties} />
    </Section>
  );
}
