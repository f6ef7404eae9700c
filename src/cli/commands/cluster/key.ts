/** `blixard cluster key save` and `replace` */
import { ClusterService, ReplaceClusterKeyResponseSchema } from "#gen/api/blixard/v1/cluster_pb.ts";
import { defineCommand } from "../../command.ts";
import { changeOptions, nodeOptions } from "../../node-options.ts";
import { isStandardOutput, openOutputFile } from "../../output/output-file.ts";
import { printable } from "../../output/text.ts";

export const clusterKeySave = defineCommand({
  summary: "Saves the key that encrypts the cluster's secrets.",
  description:
    "You need this file to restore a snapshot when no server is left. It also has the earlier keys, so it opens all snapshots until the key is replaced. With the file and a snapshot, anybody can read all secrets, so keep them apart.",
  arguments: {
    file: { description: "File to write, or `-` for standard output. An existing file is replaced.", complete: "file" },
  },
  options: nodeOptions,
  examples: { "Save it for `blixard cluster recover --key-file`": "blixard cluster key save cluster.key" },
  async run({ node, io, printer }, { file }) {
    const path = file === "-" ? "/dev/stdout" : file;
    {
      await using output = await openOutputFile(path, {
        stdout: io.stdout,
        signal: io.interrupted,
        mode: 0o600,
        isSecret: true,
      });
      await output.write(Buffer.from((await node.client(ClusterService).saveClusterKey({})).keyFile));
      await output.finish();
    }
    if (await isStandardOutput(path)) return;
    if (printer.format !== "table") return printer.json({ file });
    await printer.lines([printable(`${file} has the cluster's key. Keep it apart from the snapshots.`)]);
  },
});

export const clusterKeyReplace = defineCommand({
  summary: "Encrypts the cluster's secrets with a new key.",
  description:
    "Use this when somebody else may have the key, such as the thief of a server. The old key opens nothing that is stored later. All servers must run, or be removed first. If the command is interrupted, run it again. See docs/how-to/stolen-machine.md.",
  options: changeOptions,
  examples: { "Replace the key": "blixard cluster key replace" },
  async run({ node, printer }, _arguments, { operationId = "" }) {
    const answer = await node.client(ClusterService).replaceClusterKey({ operationId }, { timeoutMs: 0 });
    await printer.outcome(
      ReplaceClusterKeyResponseSchema,
      answer,
      `the secrets are encrypted with key ${answer.keyId}`,
    );
    await printer.warn("New snapshots need the new key. Save it now with `blixard cluster key save FILE`.");
  },
});
