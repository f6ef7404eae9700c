/** `blixard volume delete` */
import { TrashService } from "#gen/api/blixard/v1/trash_pb.ts";
import { VolumeSchema, VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { dataOf } from "#kinds/declared/volume.ts";
import { defineCommand } from "../../command.ts";
import { confirmDeletion, deletionOptions } from "../../confirm.ts";
import { changeOptions } from "../../node-options.ts";

export const volumeDelete = defineCommand({
  summary: "Deletes a volume.",
  description:
    "No VM may use it. Its data stays in the trash for a day, and its name is free at once. On a terminal, the command asks first.",
  arguments: { name: { description: "Name or ID of the volume.", complete: { kind: "volume" } } },
  options: { ...deletionOptions, ...changeOptions },
  examples: { "Delete a volume": "blixard volume delete pgdata" },
  async run(context, { name }, { purge, yes, operationId = "" }) {
    const { node, io, printer } = context;
    const volumes = node.client(VolumeService);
    if (!yes && io.stdin.isTerminal) {
      const { spec, status } = await volumes.getVolume({ name });
      const isRefused = spec?.protect === true || status?.vm !== "";
      if (!isRefused && status?.state !== "empty") await confirmDeletion(context, `the data of volume ${name}`, purge);
    }
    const volume = await volumes.deleteVolume({ name, operationId });
    const { id = "", name: deleted = name } = volume.metadata ?? {};
    const isInTrash = dataOf(volume).diskSets.length > 0;
    if (isInTrash && purge) {
      const request = { item: id, operationId: operationId && `${operationId}-purge` };
      await node.client(TrashService).purgeFromTrash(request);
    }
    const undoing = isInTrash && !purge ? `. To undo this within a day: blixard trash restore ${deleted}` : "";
    await printer.outcome(VolumeSchema, volume, `volume ${deleted} is deleted${undoing}`);
  },
});
