/** The data of a VM: its disks, its volumes, its snapshots and its backups. */
import { isMessage } from "@bufbuild/protobuf";
import type { Vm, VmVolume } from "#gen/api/blixard/v1/vm_pb.ts";
import { VolumeSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { protectionText } from "#view/object-texts.ts";
import { objectPath } from "#view/paths.ts";
import type { Property } from "#view/property.ts";
import { diskCopyText, olderDisksText, volumeStateText } from "#view/vm-texts.ts";
import { VmBackups } from "../backup/backups.tsx";
import { usePolled } from "../data/live-data.ts";
import { Link } from "../parts/link.tsx";
import { Properties, Section, Sentence, StateMark } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { VmSnapshots } from "./snapshots.tsx";

const VOLUMES_INTERVAL_MS = 15_000;

/** Says whether each of the VM's volumes survives the loss of a node. The text is empty while that is unknown. */
export function useProtection({ volumes, diskCopy, status }: Vm): (volume: VmVolume) => string {
  const { value, failure } = usePolled(
    ({ objects }, call) => Promise.all(volumes.map(({ name }) => objects(volumeKind).get({ name }, call))),
    {
      key: volumes.map(({ id }) => id).join(),
      // The VM's stream reports most changes at once.
      revision: `${[status, diskCopy, ...volumes].map((part) => part?.state).join()} ${diskCopy?.scrub?.differences.length}`,
      intervalMs: VOLUMES_INTERVAL_MS,
    },
  );
  return ({ name }) => {
    const volume = value?.find(({ metadata }) => metadata.name === name);
    // An earlier answer must not go on saying that it is protected.
    return failure === undefined && isMessage(volume, VolumeSchema) ? protectionText(volume) : "";
  };
}

export function VmStorage({ vm }: { readonly vm: Vm }) {
  const { volumes } = vm;
  const protectionOf = useProtection(vm);
  const columns: readonly Column<VmVolume>[] = [
    ...volumeColumns,
    { title: "Protection", kind: "prose", cell: (volume) => <Sentence text={protectionOf(volume)} /> },
  ];
  return (
    <>
      <Section title="Disks" aside={<p>They end with the VM.</p>}>
        <Properties of={diskProperties(vm)} />
        {vm.olderDisks.length === 0 ? null : (
          <p class="muted">
            You can restore or purge older disks in the <Link href="/trash">trash</Link>.
          </p>
        )}
      </Section>
      <Section title="Volumes" aside={<p>They outlive the VM.</p>}>
        {volumes.length === 0 ? (
          <p class="muted">
            {vm.name} has no volumes. <code>blixard vm update --volume</code> attaches one.
          </p>
        ) : (
          <Table label="Attached volumes" columns={columns} rows={volumes} keyOf={({ name }) => name} />
        )}
      </Section>
      <VmSnapshots vm={vm} />
      <VmBackups vm={vm} />
    </>
  );
}

function diskProperties(vm: Vm): readonly Property[] {
  const { spec, imageDiskBytes } = vm;
  const rootBytes = Number(spec?.diskSizeBytes || imageDiskBytes);
  const own = spec?.disks ?? [];
  return [
    [
      "Root disk",
      rootBytes === 0
        ? "none: the image runs in memory"
        : `${approximateSize(rootBytes)}, from the image ${spec?.image}`,
    ],
    ...own.map(({ name, sizeBytes, kind }): Property => [name, `${approximateSize(sizeBytes)}, ${kind.case}`]),
    ["Disk copy", diskCopyText(vm)],
    ["Older disks", vm.olderDisks.map(olderDisksText).join("\n")],
  ];
}

const volumeColumns: readonly Column<VmVolume>[] = [
  { title: "Volume", kind: "name", cell: ({ name }) => <Link href={objectPath(volumeKind, name)}>{name}</Link> },
  {
    title: "State",
    cell: (volume) => (
      <StateMark state={volumeStateText(volume)} kind={volume.state === "attached" ? "running" : "pending"} />
    ),
  },
  { title: "Size", kind: "number", shownFrom: "medium", cell: ({ sizeBytes }) => approximateSize(sizeBytes) },
  { title: "Mounted at", shownFrom: "medium", cell: ({ path }) => path },
];
