/** The first tab of a VM: what it uses, what happened to it, and its log. */
import { useMemo } from "preact/hooks";
import type { GetVmUsageResponse } from "#gen/api/blixard/v1/usage_pb.ts";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { freeBytesOf } from "#model/file-space.ts";
import { freeInodesText, hasNotableInodes } from "#view/file-system-texts.ts";
import { groupRefusals } from "#model/vm/refusal-groups.ts";
import { countText } from "#view/counts.ts";
import { objectPath } from "#view/paths.ts";
import type { Property } from "#view/property.ts";
import { timestampText } from "#view/time.ts";
import { pendingText, releaseText, roomHint, vmProperties, waitsForRoom } from "#view/vm-texts.ts";
import { useEventsOfOwner } from "../data/group-events.ts";
import { usePolled } from "../data/live-data.ts";
import { NodeLink } from "../parts/node-link.tsx";
import { Paragraph, Properties, Section, Sentence } from "../parts/parts.tsx";
import { EXPLAIN_INTERVAL_MS, Timeline } from "../parts/timeline.tsx";
import { EndedProblems } from "../problem/subject-problems.tsx";
import { BytesUsed, CpuUsed, Titled, VmMemoryUsed } from "../usage/usage-bars.tsx";
import { UsageSection } from "../usage/usage-section.tsx";
import { VmLog } from "./vm-log.tsx";
import { useProtection } from "./vm-storage.tsx";

const BACKUPS_INTERVAL_MS = 30_000;

export function VmOverview({ vm, revision }: { readonly vm: Vm; readonly revision: string }) {
  const { id, status } = vm;
  const explained = usePolled(({ explain }, call) => explain.explainVm({ vm: id }, call), {
    revision,
    intervalMs: EXPLAIN_INTERVAL_MS,
  });
  const events = useEventsOfOwner(vm);
  const entries = useMemo(() => [...(explained.value?.entries ?? []), ...(events ?? [])], [explained.value, events]);
  const isPlaced = (status?.nodeId ?? "") !== "";
  return (
    <>
      <Refusals vm={vm} />
      {isPlaced ? (
        <UsageSection
          load={({ usage }, history, call) => usage.getVmUsage({ vm: id, history }, call)}
          entries={entries}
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
      <EndedProblems subject={`vm/${vm.name}`} />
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
        {fileSystems.map((space, index) => (
          <Titled key={index} title={`File system ${space.mountPoint}`}>
            <BytesUsed amount={space.usedBytes} total={space.usedBytes + freeBytesOf(space)} />
            {hasNotableInodes(space) && <div>{freeInodesText(space)}</div>}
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

/** The header and the other tabs have these lines of `vm get`. */
const shownElsewhere = new Set([
  ...["Name", "Project", "State", "Why", "Ready by", "Node", "Warning"],
  ...["Id", "Runs under", "Changed", "Trace", "Older disks", "Snapshots"],
]);

function Status({ vm }: { readonly vm: Vm }) {
  const { spec, volumes } = vm;
  const protectionOf = useProtection(vm);
  // The stream of a VM does not have its backups.
  const { value: backups } = usePolled(async ({ vms }, call) => (await vms.getVm({ vm: vm.id }, call)).vm?.backups, {
    intervalMs: BACKUPS_INTERVAL_MS,
  });
  const properties = vmProperties({ ...vm, backups }, Date.now(), [
    ["Image", spec?.image ?? ""],
    ["Size", `${countText(spec?.vcpus ?? 0, "vCPU")}, ${approximateSize(spec?.memoryBytes ?? 0n)} of memory`],
    ...volumes.map((volume, index): Property => [
      index === 0 ? "Volumes" : "",
      [volume.name, protectionOf(volume)].filter(Boolean).join(": "),
      objectPath(volumeKind, volume.name),
    ]),
    ["Pending", pendingText(vm)],
    ["Release", releaseText(vm)],
  ]).filter(([title]) => !shownElsewhere.has(title));
  return (
    <Section title="Status">
      <Properties of={properties} />
    </Section>
  );
}
