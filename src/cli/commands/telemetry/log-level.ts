/** `blixard telemetry log-level` */
import {
  GetLogLevelResponseSchema,
  LogLevel,
  SetLogLevelResponseSchema,
  TelemetryService,
} from "#gen/api/blixard/v1/telemetry_pb.ts";
import { anyText, defineCommand, option } from "../../command.ts";
import { nodeOptions } from "../../node-options.ts";
import { enumText } from "#view/enum-text.ts";

const levels = { debug: LogLevel.DEBUG, info: LogLevel.INFO, warn: LogLevel.WARN, error: LogLevel.ERROR } as const;
type Level = keyof typeof levels;

export const telemetryLogLevel = defineCommand({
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
