/** TelemetryService: log level of this node until it restarts. */
import type { ServiceImpl } from "@connectrpc/connect";
import { LogLevel as LogLevelMessage, type TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { invalid, parseOperationId } from "#model/names.ts";
import { operationIdReused } from "#store/writes/operations.ts";
import type { LogLevel } from "#telemetry/port.ts";
import { createEnumCodec } from "#wire/enum-codec.ts";
import type { NodePorts } from "../ports.ts";

interface LevelChange {
  readonly level: LogLevel;
  readonly previous: LogLevel;
}

const MAXIMUM_REMEMBERED_CHANGES = 10_000;

const { toWire: toMessage, fromWire: fromMessage } = createEnumCodec(LogLevelMessage);

export function createLogLevelHandler({
  logLevel,
}: NodePorts): Pick<ServiceImpl<typeof TelemetryService>, "getLogLevel" | "setLogLevel"> {
  /**
   * Results by operation ID. They are in memory, like the level: a store that is down is a reason to change the level,
   * and a restart resets both.
   */
  const changes = new Map<string, LevelChange>();
  return {
    getLogLevel: () => ({ level: toMessage(logLevel.logLevel()) }),
    setLogLevel(request) {
      const level = fromMessage(request.level);
      if (level === undefined) throw invalid("level", "this is not a log level", "Use DEBUG, INFO, WARN or ERROR.");
      const operationId = parseOperationId(request.operationId);
      const earlier = operationId === undefined ? undefined : changes.get(operationId);
      if (earlier !== undefined && earlier.level !== level) {
        throw operationIdReused(operationId ?? "", `set the log level to ${earlier.level}`);
      }
      if (earlier !== undefined) return { previousLevel: toMessage(earlier.previous) };
      const previous = logLevel.logLevel();
      logLevel.setLogLevel(level);
      if (operationId !== undefined) remember(operationId, { level, previous });
      return { previousLevel: toMessage(previous) };
    },
  };

  function remember(operationId: string, change: LevelChange): void {
    changes.set(operationId, change);
    const [oldest] = changes.keys();
    if (changes.size > MAXIMUM_REMEMBERED_CHANGES && oldest !== undefined) changes.delete(oldest);
  }
}
