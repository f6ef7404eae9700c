/** `blixard trace list` and `blixard trace get` */
import {
  GetTraceResponseSchema,
  SearchTracesResponseSchema,
  TelemetryService,
  TraceOrder,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { durationToMessage, optionalTimeToMessage } from "#wire/common-codec.ts";
import { choiceOption, defineCommand, flag, option, textOption } from "../command.ts";
import { allProjectsOption, nodeOptions } from "../node-options.ts";
import { periodOptions, readPeriod } from "../period-options.ts";
import { durationMs, pairsOption, wholeNumber } from "../values.ts";
import { listLines, traceLines, waterfallOptions } from "./vm/trace.ts";

export const traceList = defineCommand({
  summary: "Lists the traces of a project, a group, a route or a VM.",
  description:
    "It lists requests, and what the cluster did with VMs. The nodes keep them for a week by default. A route has the requests that it sampled, and those that failed or took a second.",
  options: {
    group: textOption("NAME", "List only the traces of this group.", { complete: { kind: "group" } }),
    route: textOption("NAME", "List only the requests that came through this route.", { complete: { kind: "route" } }),
    vm: textOption("NAME", "List only the traces of this VM.", { complete: "vm" }),
    ...periodOptions("List only traces"),
    failed: flag("List only traces with a failure."),
    slowerThan: option("DURATION", "List only traces that took at least this long, such as 500ms.", durationMs),
    search: textOption(
      "TEXT",
      "List only traces with this text in their path or ID, or in the name of a span, a service or a VM. If none has it, the values of attributes are searched.",
      { short: "s" },
    ),
    attribute: pairsOption("KEY=VALUE", "List only traces in which one span has these attributes."),
    checks: flag("Also list health checks."),
    sort: choiceOption(["newest", "slowest"], "Which traces come first (default: newest).", { placeholder: "ORDER" }),
    limit: option("N", "Number of traces, at most 200 (default: 50).", wholeNumber, { short: "n" }),
    allProjects: allProjectsOption,
    ...nodeOptions,
  },
  examples: {
    "See what has failed tonight": "blixard trace list --failed --since 12h",
    "Find the slowest requests of a route": "blixard trace list --route shop --since 1h --sort slowest",
    "Find the request of a complaint": "blixard trace list --at 10:05 --search /orders/4711",
    "Find the requests of one order": "blixard trace list --attribute order.id=A-4711",
  },
  readOnly: true,
  async run({ node, io, printer }, _arguments, options) {
    const { group = "", route = "", vm = "", search: text = "", limit = 0, slowerThan, allProjects } = options;
    const { startMs, endMs } = readPeriod(options, io.now());
    const found = await node.client(TelemetryService).searchTraces({
      ...{ group, route, vm, text, limit, allProjects },
      attributes: options.attribute,
      onlyFailed: options.failed,
      withChecks: options.checks,
      minimumDuration: durationToMessage(slowerThan ?? 0),
      startTime: optionalTimeToMessage(startMs),
      endTime: optionalTimeToMessage(endMs),
      order: options.sort === "slowest" ? TraceOrder.SLOWEST : TraceOrder.NEWEST,
    });
    await printer.message(SearchTracesResponseSchema, found, (layout) =>
      listLines(found, layout, io.now(), { allProjects, isOfPeriod: endMs !== undefined }),
    );
  },
});

export const traceGet = defineCommand({
  summary: "Shows a trace.",
  arguments: { id: { description: "ID of the trace, from `blixard trace list` or from a message." } },
  options: { ...waterfallOptions, ...nodeOptions },
  examples: { "Show a trace with all attributes": "blixard trace get 4bf92f3577b34da6a3ce929d0e0e4736 -a" },
  readOnly: true,
  async run({ node, io, printer }, { id }, shown) {
    const trace = await node.client(TelemetryService).getTrace({ subject: { case: "traceId", value: id } });
    await printer.message(GetTraceResponseSchema, trace, (layout) => traceLines(trace, shown, layout, io));
  },
});
