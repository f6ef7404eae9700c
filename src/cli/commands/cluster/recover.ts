/** `blixard cluster recover` and `snapshot` */
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { countText } from "#view/counts.ts";
import type { RecoveredCluster } from "#daemon/recover-cluster.ts";
import { defineCommand, flag, textOption } from "../../command.ts";
import { configOptions, loadNodeConfig } from "../../config-sources.ts";
import { nodeOptions } from "../../node-options.ts";
import { isStandardOutput, openOutputFile } from "../../output/output-file.ts";
import { createProgress } from "../../output/progress.ts";
import { printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";

export const clusterRecover = defineCommand({
  summary: "Recovers a cluster that has lost its quorum, or restores a snapshot.",
  description:
    "Use this when most servers are lost for good. The cluster starts again with this node as its only server. Stop the node first, and choose the server with the most recent data: changes that only the lost servers had are gone. Keep the other servers stopped meanwhile; they start empty when they return. The old data is kept next to the new data.",
  options: {
    snapshot: textOption("FILE", "Restore this snapshot instead of using the node's own data.", { complete: "file" }),
    keyFile: textOption(
      "FILE",
      "The file of `blixard cluster key save`. A server of the cluster has the key already.",
      { complete: "file" },
    ),
    withoutKey: flag(
      "If the cluster's key is missing, give up all secrets, the certificate authorities, and the variables, commands and user data of VMs.",
    ),
    yes: flag("Perform the recovery. Without this option, the command only shows the plan."),
    ...configOptions,
  },
  examples: {
    "Show the plan": "blixard cluster recover",
    "Recover from this server's data": "blixard cluster recover --yes",
    "Restore a snapshot, on a server of the cluster": "blixard cluster recover --snapshot blixard.snapshot --yes",
    "Restore it on a new machine": "blixard cluster recover --snapshot blixard.snapshot --key-file cluster.key --yes",
  },
  run: async ({ io, printer, signal }, _arguments, options) => {
    const { config } = await loadNodeConfig(options, io);
    const { planRestore, recoverCluster } = await import("#daemon/recover-cluster.ts");
    const { snapshot: snapshotFile, keyFile, withoutKey, yes } = options;
    const { dataDir } = config.node;
    const say = (line: string): Promise<void> => io.stdout.write(`${printable(line)}\n`);
    if (!yes) {
      const snapshot = snapshotFile === undefined ? undefined : await planRestore(config, snapshotFile, options);
      const source =
        snapshot === undefined
          ? "what this server knows"
          : `the snapshot of ${snapshot.clusterName} of ${new Date(snapshot.createTimeMs).toISOString()} (${snapshot.entryCount} records)`;
      await say(`The cluster would restart with only the node in ${dataDir}, from ${source}.`);
      await say("Later changes would be lost. Other servers would start empty. The data from before would be kept.");
      if (snapshot !== undefined) for (const line of lossLines(snapshot.loss)) await say(line);
      else if (withoutKey)
        await say(
          "If the key is missing, all secrets, the certificate authorities, and the variables, commands and user data of VMs would be lost.",
        );
      usageError("nothing was changed", "To perform the recovery, repeat the command with --yes.");
    }
    const onMessage = (message: string): void => void printer.note(message).catch(() => undefined);
    const request = { config, snapshotFile, keyFile, withoutKey, signal, onMessage };
    const { name, vmCount, oldDataPath, loss } = await recoverCluster(request);
    await say(
      `Cluster ${name} is recovered in ${dataDir}, with ${countText(vmCount, "VM")}. Start this node now, then the others.`,
    );
    if (oldDataPath !== undefined) await say(`The data from before is in ${oldDataPath}.`);
    for (const line of lossLines(loss)) await say(line);
  },
});

function lossLines({ missingKeyIds, hasAuthorities, objects }: RecoveredCluster["loss"]): readonly string[] {
  if (missingKeyIds.length === 0) return [];
  return [
    "The cluster gets a new key. Save it with `blixard cluster key save FILE` when the node runs.",
    hasAuthorities
      ? "The certificate authorities are lost. Start each other node once with --join and a token of `blixard cluster token create --role node --name NODE`. Users need a new token, too."
      : "",
    objects.length > 0
      ? "These lose their values, keys, variables, commands and user data. Give them again with `update` or `apply`:"
      : "",
    ...objects.map((object) => `  ${object}`),
  ].filter(Boolean);
}

export const clusterSnapshot = defineCommand({
  summary: "Saves the cluster's state to a file.",
  description:
    "A snapshot contains the records of VMs, images, nodes and users. It does not contain the disks of VMs or the content of images. Its secrets are encrypted, and so are the variables, commands and user data of VMs. So a new machine also needs the file of `blixard cluster key save`.",
  arguments: {
    file: { description: "File to write, or `-` for standard output. An existing file is replaced.", complete: "file" },
  },
  options: nodeOptions,
  examples: {
    "Save a snapshot that `blixard cluster recover --snapshot` can restore":
      "blixard cluster snapshot blixard.snapshot",
    "Encrypt a snapshot without storing it first":
      "blixard cluster snapshot - | gpg --encrypt --recipient ops >blixard.snapshot.gpg",
  },
  run: async ({ node, io, printer }, { file }) => {
    const path = file === "-" ? "/dev/stdout" : file;
    let bytes = 0;
    {
      await using output = await openOutputFile(path, {
        stdout: io.stdout,
        signal: io.interrupted,
        mode: 0o600,
        isSecret: true,
      });
      using progress = createProgress(io, file);
      for await (const { data } of node.client(ClusterService).saveSnapshot({}, { timeoutMs: 0 })) {
        await output.write(data);
        bytes += data.length;
        if (io.stderr.isTerminal && file !== "-") progress.update("saving", approximateSize(bytes));
      }
      await output.finish();
    }
    await printer.note(
      "The snapshot does not contain the cluster's key. If all servers are lost, its secrets and private keys are lost too, unless you have saved the key with `blixard cluster key save FILE`.",
    );
    if (await isStandardOutput(path)) return;
    if (printer.format === "table") await printer.lines([printable(`${file}: ${approximateSize(bytes)}`)]);
    else await printer.json({ file, sizeBytes: String(bytes) });
  },
});
