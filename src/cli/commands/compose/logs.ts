/** `blixard compose logs` */
import { flag, option } from "../../command.ts";
import { parseTail } from "../../log/read-log.ts";
import { usageError } from "../../usage-error.ts";
import { typedTime } from "../../values.ts";
import { findService, openStack } from "./open-stack.ts";
import { defineComposeCommand, indexOption, servicesArgument } from "./options.ts";
import { requireRunning } from "./replicas.ts";
import { createStackLog, lineOptions } from "./stack-log.ts";

export const composeLogs = defineComposeCommand({
  summary: "Prints the output of the services.",
  description:
    "It includes replicas that were replaced or have moved. `blixard logs` can also search, and has the records that programs send with OTLP.",
  arguments: { service: servicesArgument },
  options: {
    follow: flag("Keep printing new lines until Ctrl-C, also those of new replicas and services.", { short: "f" }),
    tail: option("LINES", "Print only the last lines of each service (default: all).", parseLines, { short: "n" }),
    since: option("TIME", "Print only lines since this time: an age such as 10m, or 2027-01-31T14:00Z.", parseTime),
    until: option("TIME", "Print only lines up to this time, which is written as for --since.", parseTime),
    ...lineOptions,
    timestamps: { ...lineOptions.timestamps, short: "t" },
    index: indexOption,
  },
  examples: {
    "Follow all services": "blixard compose logs -f --tail 20",
    "See the last ten minutes of two": "blixard compose logs --since 10m -t web worker",
  },
  readOnly: true,
  async run(context, { service: names }, options) {
    const { io, printer } = context;
    const { follow, tail, index } = options;
    if (index && names.length !== 1) usageError("--index needs exactly one service", "Name the service.");
    if (options.until !== undefined && follow) usageError("--until and --follow exclude each other");
    await using stack = await openStack(context, options, names);
    const vm = index ? requireRunning(findService(stack, names[0] ?? ""), index)[0].name : undefined;
    const log = createStackLog(stack, options, {
      isChosen: (name) => names.length === 0 || names.includes(name),
      ...{ follows: follow, tail, vm, sinceMs: options.since?.(io.now()), untilMs: options.until?.(io.now()) },
    });
    await log.print(stack.services);
    if (stack.services.length === 0) await printer.note(`Stack ${stack.name} has no services in the cluster.`);
    if (follow) await log.follow(context.signal);
  },
});

/** Docker takes a negative number for all lines, too. */
function parseLines(text: string): number | undefined {
  return /^(?:all|-\d+)$/.test(text) ? undefined : parseTail(text);
}

/** Docker also takes Unix time. */
function parseTime(text: string): (nowMs: number) => number {
  if (/^\d{9,10}(?:\.\d+)?$/.test(text)) return () => Number(text) * 1000;
  const time = typedTime(text);
  return (nowMs) => time(nowMs).startMs;
}
