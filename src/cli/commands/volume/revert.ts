/** `blixard volume revert` */
import { VolumeSchema, VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { dataOf, versionText } from "#kinds/volume.ts";
import { defineCommand, flag } from "../../command.ts";
import { confirm } from "../../confirm.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { printable } from "../../output/text.ts";

export const volumeRevert = defineCommand({
  description:
    "Use this if a node was destroyed after a VM had got the volume, and before the VM's disks had their copy. Another node then still has the data with which the volume was last detached. What guests wrote later is lost; the command says which time that is, and asks first.",
  arguments: { name: { description: "Name or ID of the volume.", complete: { kind: "volume" } } },
  options: {
    yes: flag("Do not ask for confirmation.", { short: "y" }),
    operationId: operationIdOption,
    ...nodeOptions,
  },
  examples: [{ command: "blixard volume revert pgdata", explanation: "Use the data that is left of a lost volume" }],
  async run(context, { name }, { yes, operationId = "" }) {
    const { node, printer, signal } = context;
    const volumes = await node.client(VolumeService);
    const found = await volumes.getVolume({ name }, { signal });
    const { earlierVersion = 0n } = found.status ?? {};
    if (earlierVersion > 0n) {
      await confirm(
        context,
        `Everything that was written to volume ${name} after ${versionText(earlierVersion)} is lost.`,
        yes,
      );
    }
    // A repeated command finds the result of its first attempt. Otherwise, the server says why there is nothing to go back to.
    const version = earlierVersion || dataOf(found).version;
    const volume = await volumes.revertVolume({ name, version, operationId }, { signal });
    await printer.message(VolumeSchema, volume, () => [
      printable(`volume ${name} has its data of ${versionText(version)}`),
    ]);
  },
});
