/** `blixard vm logs` */
import { ReadVmLogResponseSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { defineCommand, flag, option } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { describeLogGap } from "#view/log-gap.ts";
import { createTerminalFilter } from "#view/terminal-filter.ts";
import { sizeBytes, wholeNumber } from "../../values.ts";
import { requireDeleted, resumeStream } from "../../vm/resume-stream.ts";
import { vmArgument } from "./vm-operation.ts";

export const vmLogs = defineCommand({
  description:
    "Prints the output of the guest's serial console, also from nodes that the VM has left. On a terminal, the guest's control sequences are removed; in a pipe, every byte is kept.",
  arguments: { vm: vmArgument },
  options: {
    follow: flag("Keep printing new output until Ctrl-C or until the VM is deleted.", { short: "f" }),
    tail: option("LINES|SIZE", "Print only the last lines, for example 100, or the last 4KiB.", parseTail, {
      short: "n",
    }),
    raw: flag("Keep control sequences, even on a terminal."),
    ...nodeOptions,
  },
  examples: [
    { command: "blixard vm logs web --tail 100", explanation: "Print the last 100 lines" },
    { command: "blixard vm logs web -f", explanation: "Print the whole log and follow new output" },
  ],
  readOnly: true,
  run: async (context, { vm }, { follow, tail, raw }) => {
    const { node, io, printer, signal } = context;
    const vms = await node.client(VmService);
    const request = { vm, follow, ...tail };
    const filter = io.stdout.isTerminal && !raw ? createTerminalFilter() : undefined;
    const open = (isResumed: boolean) =>
      vms.readVmLog(isResumed ? { vm, follow, tailLines: 0 } : request, { signal, timeoutMs: 0 });
    const messages = follow ? resumeStream(context, open, "Output until then is not shown.") : open(false);
    for await (const message of messages) {
      if (printer.format !== "table") {
        await printer.streamed(ReadVmLogResponseSchema, message, () => []);
        continue;
      }
      const gap = describeLogGap(message);
      if (gap !== "") await io.stderr.write(gap);
      await io.stdout.write(filter === undefined ? message.data : filter(message.data));
    }
    if (follow) await requireDeleted(context, vm, "log");
  },
});

/** A number without a unit counts lines, as for `tail`. */
function parseTail(text: string): { readonly tailLines: number } | { readonly tailBytes: bigint } {
  return /[a-z]$/i.test(text) ? { tailBytes: BigInt(sizeBytes(text)) } : { tailLines: wholeNumber(text) };
}
