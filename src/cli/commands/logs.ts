/** `blixard logs`. */
import { setTimeout as delay } from "node:timers/promises";
import { type LogEntry, LogEntrySchema } from "#gen/api/blixard/v1/log_pb.ts";
import { logOrigins, logSeverities } from "#model/log/log-query.ts";
import { FOLLOW_INTERVAL_MS, readTail, readToEnd } from "#view/log/log-pages.ts";
import { optionalTimeToMessage } from "#wire/common-codec.ts";
import { choiceOption, defineCommand, flag, option, textOption } from "../command.ts";
import { entryLines } from "../log/entry-lines.ts";
import { createPageReader, parseTail } from "../log/read-log.ts";
import { nodeOptions } from "../node-options.ts";
import { periodOptions, readPeriod } from "../period-options.ts";
import { usageError } from "../usage-error.ts";
import { wholeNumber } from "../values.ts";

export const logs = defineCommand({
  summary: "Prints the logs of a group, a job, a service or a VM.",
  description:
    "Prints the programs' output and their OTLP log records from all nodes, in the order of time. It includes VMs that were deleted in the last 14 days, and the runs of jobs of the last 400, as far as the nodes had room. With -o json, it prints one LogEntry per line.",
  arguments: {
    name: {
      description:
        "Name of a group, a job, a service, a VM, or a service of a Compose file such as web or shop-web. They are tried in this order. Write service/NAME or vm/NAME to choose.",
      complete: "logs",
    },
  },
  options: {
    follow: flag("Keep printing new lines until Ctrl-C, also those of new VMs.", { short: "f" }),
    tail: option("LINES", "Print only the last lines that match.", parseTail, { short: "n" }),
    ...periodOptions("Print only lines"),
    search: textOption("TEXT", "Print only lines that contain this text, in upper or lower case.", { short: "s" }),
    severity: choiceOption(logSeverities, "Print only lines of at least this severity.", { placeholder: "LEVEL" }),
    trace: textOption("ID", "Print only the lines of this trace."),
    version: option("NUMBER", "Print only the lines of this version of a group.", wholeNumber),
    run: option("NUMBER", "Print only the lines of this run of a job.", wholeNumber),
    program: textOption("NAME", "Print only the lines of this program of VMs with several. The first one is main."),
    only: choiceOption(logOrigins, "Print only the programs' output, their OTLP records, or the kernel's lines."),
    kernel: flag("Also print the lines of the kernel and of the boot. By default, only their errors are printed."),
    ...nodeOptions,
  },
  examples: {
    "Print the last 100 lines of a group, and follow it": "blixard logs web --tail 100 -f",
    "See why version 7 failed": "blixard logs group/web --version 7 --severity warn",
    "Search the last hour of a service": "blixard logs service/shop --since 1h --search timeout",
    "Print one run of a job": "blixard logs job/migrate --run 3",
  },
  readOnly: true,
  async run(context, { name }, options) {
    const { io, printer, signal } = context;
    const { follow, tail, search = "", severity = "", trace: traceId = "", version, run, only } = options;
    if (version !== undefined && run !== undefined) usageError("--version and --run exclude each other");
    if (only !== undefined && options.kernel) usageError("--only and --kernel exclude each other");
    if (options.until !== undefined && follow) usageError("--until and --follow exclude each other");
    if (options.at !== undefined && follow) usageError("--at and --follow exclude each other");
    const { startMs: sinceMs, endMs: untilMs } = readPeriod(options, io.now());
    const readPage = createPageReader(context, run === undefined ? name : nameOfJob(name), follow, {
      ...{ search, severity, traceId },
      ...(options.program !== undefined && { program: options.program }),
      since: optionalTimeToMessage(sinceMs),
      until: optionalTimeToMessage(untilMs),
      version: version ?? run ?? 0,
      origins: logOrigins.filter((origin) => options.kernel || origin === only),
    });
    let count = 0;

    async function show(entries: readonly LogEntry[]): Promise<void> {
      count += entries.length;
      if (printer.format === "table") await printer.lines(entries.flatMap((entry) => entryLines(entry, printer.style)));
      else for (const entry of entries) await printer.streamed(LogEntrySchema, entry, () => []);
    }

    const last = tail === undefined ? undefined : await readTail(readPage, tail);
    await show(last?.entries ?? []);
    let cursor = last?.cursor ?? (await readToEnd(readPage, new Uint8Array(), show));
    if (!follow) return count === 0 && tail !== 0 ? printer.note("No lines were found.") : undefined;
    for (;;) {
      await delay(FOLLOW_INTERVAL_MS, undefined, { signal });
      cursor = await readToEnd(readPage, cursor, show);
    }
  },
});

/** Otherwise, the run would be taken for a version of a group with the same name. */
function nameOfJob(name: string): string {
  if (!name.includes("/")) return `job/${name}`;
  return name.startsWith("job/") ? name : usageError("only a job has runs", "For a group, use --version.");
}
