/** `blixard telemetry trace` */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import {
  CreateTraceRuleResponseSchema,
  DeleteTraceRuleResponseSchema,
  ListTraceRulesResponseSchema,
  TelemetryService,
  type TraceRule,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { anyText, defineCommand, flag, option } from "../../command.ts";
import { usageError } from "../../usage-error.ts";
import { nodeOptions, operationIdOption } from "../../node-options.ts";
import { printable } from "../../output/text.ts";
import { remainingText, timestampText } from "#view/time.ts";
import { durationMs } from "../../values.ts";

const DEFAULT_DURATION_MS = 600_000;

export const telemetryTrace = defineCommand({
  description:
    "All nodes export every trace that involves the VM, at any sampling ratio, until the time is over. " +
    "Your tracing backend then shows these traces. `blixard vm trace` shows traces even if they are not exported.",
  options: {
    vm: option("VM", "Name or ID of the VM.", anyText, { complete: "vm" }),
    for: option("DURATION", "Duration, from 1s to 24h (default: 10m).", durationMs),
    list: flag("List the active rules."),
    stop: option("RULE_ID", "ID of a rule to end early.", anyText),
    operationId: operationIdOption,
    ...nodeOptions,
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
