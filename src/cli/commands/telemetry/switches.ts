/** `blixard telemetry log-level` and `trace`, which change what running nodes record. */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import {
  CreateTraceRuleResponseSchema,
  DeleteTraceRuleResponseSchema,
  GetLogLevelResponseSchema,
  ListTraceRulesResponseSchema,
  LogLevel,
  SetLogLevelResponseSchema,
  TelemetryService,
  type TraceRule,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { enumText } from "#view/enum-text.ts";
import { remainingText, timestampText } from "#view/time.ts";
import { anyText, defineCommand, flag, option } from "../../command.ts";
import { changeOptions, nodeOptions } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";
import { durationMs } from "../../values.ts";

const levels = { debug: LogLevel.DEBUG, info: LogLevel.INFO, warn: LogLevel.WARN, error: LogLevel.ERROR } as const;
type Level = keyof typeof levels;

export const telemetryLogLevel = defineCommand({
  summary: "Shows or changes the log level of a running node.",
  description: "The change applies to this node only, until it restarts. Audit events are logged at every level.",
  arguments: {
    level: {
      description: "New minimum severity of log records. Without it, the command shows the current level.",
      optional: true,
      values: Object.keys(levels),
    },
  },
  options: {
    operationId: option(
      "ID",
      "Idempotency key: until the node restarts, repeating a request with the same ID has no further effect.",
      anyText,
    ),
    ...nodeOptions,
  },
  examples: [
    { command: "blixard telemetry log-level", explanation: "Show the current level" },
    { command: "blixard telemetry log-level debug", explanation: "Log everything" },
  ],
  run: async ({ node, printer, signal }, { level }, { operationId = "" }) => {
    const telemetry = await node.client(TelemetryService);
    if (level === undefined) {
      const response = await telemetry.getLogLevel({}, { signal });
      await printer.message(GetLogLevelResponseSchema, response, () => [enumText(LogLevel, response.level)]);
      return;
    }
    const request = { level: levels[level as Level], operationId };
    const response = await telemetry.setLogLevel(request, { signal });
    const before = enumText(LogLevel, response.previousLevel);
    await printer.message(SetLogLevelResponseSchema, response, () => [
      `the node logs ${level} and above (was ${before})`,
    ]);
  },
});

const DEFAULT_DURATION_MS = 600_000;

export const telemetryTrace = defineCommand({
  summary: "Exports every trace of one VM for a limited time, at any sampling ratio.",
  description:
    "All nodes export every trace that involves the VM, at any sampling ratio, until the time is over. " +
    "Your tracing backend then shows these traces. `blixard vm trace` shows traces even if they are not exported.",
  options: {
    vm: option("VM", "Name or ID of the VM.", anyText, { complete: "vm" }),
    for: option("DURATION", "Duration, from 1s to 24h (default: 10m).", durationMs),
    list: flag("List the active rules."),
    stop: option("RULE_ID", "ID of a rule to end early.", anyText),
    ...changeOptions,
  },
  examples: [
    {
      command: "blixard telemetry trace --vm web --for 10m",
      explanation: "Export every trace of a VM for ten minutes",
    },
    { command: "blixard telemetry trace --list", explanation: "List active rules and their end times" },
    {
      command: "blixard telemetry trace --stop 0b0f7c52-7f0e-4c1e-9a51-1f2d3c4b5a69",
      explanation: "End a rule early",
    },
  ],
  run: async ({ node, printer, signal, trace, io }, _arguments, options) => {
    const { vm, list, stop, operationId = "" } = options;
    checkChoice(options);
    const telemetry = await node.client(TelemetryService);
    if (list) {
      const response = await telemetry.listTraceRules({}, { signal });
      await printer.list(ListTraceRulesResponseSchema, response, {
        rows: response.rules,
        columns: [
          { title: "VM", value: (rule) => rule.vmName },
          { title: "ENDS IN", align: "right", value: (rule) => remainingText(rule.expireTime, io.now()) },
          { title: "RULE ID", value: (rule) => rule.ruleId },
        ],
        whenEmpty: "There are no rules. `blixard telemetry trace --vm NAME --for 10m` adds one.",
      });
    } else if (stop !== undefined) {
      const response = await telemetry.deleteTraceRule({ ruleId: stop, operationId }, { signal });
      await printer.outcome(DeleteTraceRuleResponseSchema, response, `rule ${stop} has ended`);
    } else if (vm !== undefined) {
      trace.setAttribute("blixard.vm.name", vm);
      const duration = durationFromMs(options.for ?? DEFAULT_DURATION_MS);
      const response = await telemetry.createTraceRule({ vm, duration, operationId }, { signal });
      await printer.message(CreateTraceRuleResponseSchema, response, () => [describeRule(response.rule)]);
    }
  },
});

function checkChoice(options: { vm: string | undefined; for: number | undefined; list: boolean; stop: unknown }): void {
  const chosen = [options.vm !== undefined, options.list, options.stop !== undefined].filter(Boolean).length;
  if (chosen !== 1)
    usageError("give exactly one of --vm, --list and --stop", "Try `blixard telemetry trace --vm NAME`.");
  if (options.for !== undefined && options.vm === undefined) usageError("--for requires --vm");
}

function describeRule(rule: TraceRule | undefined): string {
  const until = timestampText(rule?.expireTime);
  return printable(`traces of ${rule?.vmName ?? ""} are exported until ${until} (rule ${rule?.ruleId ?? ""})`);
}
