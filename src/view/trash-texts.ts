/** Formats the texts about the trash for the terminal and the browser. */
import type { TrashItem } from "#gen/api/blixard/v1/trash_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { splitVolume } from "#model/vm/vm-disk.ts";
import { timestampText } from "./time.ts";

/** An orphan whose description is missing has no name, and cannot be restored. */
export function canRestore({ name }: TrashItem): boolean {
  return name !== "";
}

export function kindText({ kind }: TrashItem): string {
  return kind === "vm" ? "VM" : kind;
}

/** A secret has none. */
export function sizeText({ kind, sizeBytes }: TrashItem): string {
  return kind === "secret" ? "" : approximateSize(sizeBytes);
}

/** `VM db` */
export function ownerText(item: TrashItem): string {
  return `${kindText(item)} ${item.name || item.ownerId}`;
}

/** `older, on node-1, with the data until 2026-01-01T12:00:00.000Z (node-1 was lost)` */
export function keptDataText(data: Pick<TrashItem, "state" | "nodeIds" | "time" | "reason">): string {
  const { state, nodeIds, time, reason } = data;
  if (nodeIds.length === 0) return `${state} at ${timestampText(time)}${reason && ` (${reason})`}`;
  const when = state === "found" || state === "orphaned" ? "noticed" : "with the data until";
  return `${state}, on ${nodeIds.join(" and ")}, ${when} ${timestampText(time)}${reason && ` (${reason})`}`;
}

/** Says what a user gives up with a restore. It is undefined if nothing is lost. */
export function restoreLossText(item: TrashItem): string | undefined {
  return [lostWritesText(item), ...item.missingVolumes.map(missingVolumeText)].filter(Boolean).join(" ") || undefined;
}

function missingVolumeText(volume: string): string {
  const { name, path } = splitVolume(volume);
  const result = path === undefined ? "lacks that disk" : `finds none of its data in ${path}`;
  return `The VM comes back without volume ${name}, which is purged, lost, in use, or in the trash with data that may be older. Its guest then ${result}.`;
}

function lostWritesText(item: TrashItem): string | undefined {
  const { kind, state, reason, time, nodeIds } = item;
  if (kind === "secret") return undefined;
  if (state === "orphaned" || (state === "deleted" && reason === "")) return newerDataText(item);
  const sentences = [
    `This restores ${ownerText(item)} from its data on ${nodeIds[0]} (${reason}).`,
    state === "found"
      ? "What only its present disks contain is lost."
      : `Everything that was written after ${timestampText(time)} is lost. Earlier writes that were not synced may be lost, too.`,
  ];
  if (kind === "vm" && state !== "deleted") {
    sentences.push(
      "If it has volumes, they go back with it.",
      "Its present disks are deleted when it has booted and has all its copies.",
    );
  }
  return sentences.join(" ");
}

function newerDataText(item: TrashItem): string | undefined {
  const { nodeIds, foundNodeIds } = item;
  if (foundNodeIds.length === 0) return undefined;
  return [
    `This restores ${ownerText(item)} from its data on ${nodeIds[0]}.`,
    `Its other data on ${foundNodeIds.join(" and ")} may be newer.`,
    "After the restore, the trash lists that as found, and you can restore it instead.",
  ].join(" ");
}

const purgeRisks: Readonly<Record<string, string>> = {
  differing: "It differs from the present data, and either may be the right one.",
  found: "It may be newer than the present data.",
  orphaned: "If its guest runs, it is stopped.",
};

export function purgeLossText(item: TrashItem): string {
  const loss = `This deletes data of ${ownerText(item)} for good: ${keptDataText(item)}.`;
  return [loss, purgeRisks[item.state], "That cannot be undone."].filter(Boolean).join(" ");
}

/** Says what a restore has brought back, and what it has not. The sentences have no final period. */
export function restoredSentences(item: TrashItem, quote = (command: string): string => command): readonly string[] {
  const { kind, name, state, nodeIds, missingVolumes } = item;
  if (item.id !== item.ownerId) return [`${ownerText(item)} goes back to its ${state} data on ${nodeIds[0]}`];
  const start = kind === "vm" && state === "deleted" ? `. To start it: ${quote(`blixard vm start ${name}`)}` : "";
  const warnings = missingVolumes.map(
    (volume) =>
      `It lacks volume ${splitVolume(volume).name}. To attach it later: ${quote(`blixard volume attach ${volume} ${name}`)}`,
  );
  for (const secret of item.replacedSecrets)
    warnings.push(
      `Its secret ${secret} is purged. It gets the present one with this name, which may not open its data`,
    );
  if (item.droppedAddress !== "")
    warnings.push(`It has another address in place of ${item.droppedAddress}, which is no longer free`);
  if (item.droppedPendingSettings)
    warnings.push("It lacks its pending settings, which needed another image or a new root disk");
  const others = item.restoredObjects.map((other) => {
    const renamed = other.name === other.formerName ? "" : `, as ${other.name}, because its name is in use`;
    return `Its ${other.kind} ${other.formerName} is restored too${renamed}`;
  });
  return [`${ownerText(item)} is restored${start}`, ...others, ...warnings];
}
