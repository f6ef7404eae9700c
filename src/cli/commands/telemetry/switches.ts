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
import { defineCommand, flag, option, textOption } from "../../command.ts";
import { changeOptions, nodeOptions } from "../../node-options.ts";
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
    operationId: textOption(
      "ID",
      "Idempotency key: until the node restarts, repeating a request with the same ID has no further effect.",
    ),
    ...nodeOptions,
  },
  examples: {
    "Show the current level": "blixard telemetry log-level",
    "Log everything": "blixard telemetry log-level debug",
  },
  run: async ({ node, printer }, { level }, { operationId = "" }) => {
    const telemetry = node.client(TelemetryService);
    if (level === undefined) {
      const response = await telemetry.getLogLevel({});
      return printer.outcome(GetLogLevelResponseSchema, response, enumText(LogLevel, response.level));
    }
    const request = { level: levels[level as Level], operationId };
    const response = await telemetry.setLogLevel(request);
    const before = enumText(LogLevel, response.previousLevel);
    await printer.outcome(SetLogLevelResponseSchema, response, `the node logs ${level} and above (was ${before})`);
  },
});

const DEFAULT_DURATION_MS = 600_000;

export const telemetryTrace = defineCommand({
  summary: "Exports every trace of one VM for a limited time, at any sampling ratio.",
  description:
    "All nodes export every trace that involves the VM, at any sampling ratio, until the time is over. " +
    "Your tracing backend then shows these traces. `blixard vm trace` shows traces even if they are not exported.",
  options: {
    vm: textOption("VM", "Name or ID of the VM.", { complete: "vm" }),
    for: option("DURATION", "Duration, from 1s to 24h (default: 10m).", durationMs),
    list: flag("List the active rules."),
    stop: textOption("RULE_ID", "ID of a rule to end early."),
    ...changeOptions,
  },
  examples: {
    "Export every trace of a VM for ten minutes": "blixard telemetry trace --vm web --for 10m",
    "List active rules and their end times": "blixard telemetry trace --list",
    "End a rule early": "blixard telemetry trace --stop 0b0f7c52-7f0e-4c1e-9a51-1f2d3c4b5a69",
  },
  run: async ({ node, printer, trace, io }, _arguments, options) => {
    const { vm, list, stop, operationId = "" } = options;
    checkChoice(options);
    const telemetry = node.client(TelemetryService);
    if (list) {
      const response = await telemetry.listTraceRules({});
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
      const response = await telemetry.deleteTraceRule({ ruleId: stop, operationId });
      await printer.outcome(DeleteTraceRuleResponseSchema, response, `rule ${stop} has ended`);
    } else if (vm !== undefined) {
      trace.setAttribute("blixard.vm.name", vm);
      const duration = durationFromMs(options.for ?? DEFAULT_DURATION_MS);
      const response = await telemetry.createTraceRule({ vm, duration, operationId });
      await printer.outcome(CreateTraceRuleResponseSchema, response, describeRule(response.rule));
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
  return `traces of ${rule?.vmName ?? ""} are exported until ${until} (rule ${rule?.ruleId ?? ""})`;
}
