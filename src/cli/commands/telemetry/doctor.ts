/** `blixard telemetry doctor` */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError } from "@connectrpc/connect";
import { TelemetryService, type DiagnoseTelemetryResponse } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { anyText, defineCommand, option } from "../../command.ts";
import { type ConfigFlags, loadNodeConfig } from "../../config-sources.ts";
import type { CommandContext } from "../../context.ts";
import { exitCodes, WaitTimeoutError } from "../../failure.ts";
import { nodeOptions } from "../../node-options.ts";
import { durationMs } from "../../values.ts";
import { version } from "../../version.ts";
import { DoctorView, showDiagnosis } from "../../output/doctor-view.ts";

const DEFAULT_TIMEOUT_MS = 30_000;
/** The node enforces the timeout itself. This is for a node that no longer responds. */
const MARGIN_MS = 10_000;
/** Findings that are bugs in Blixard. */
const OUR_FAULTS: ReadonlySet<string> = new Set(["page_invalid"]);

export const telemetryDoctor = defineCommand({
  description:
    "The node sends a test span, metric and log record to each destination, and reports every step: name resolution, connection, TLS, credentials and acknowledgement. If [observability.doctor] names a Prometheus, Jaeger or Tempo server, the node also reads the data back. Then it checks its metrics page, clock, queues, spool, losses and cardinality.\n\nExit codes: 0 no problem (there may be warnings), 1 a problem was found and its fix is shown, 3 internal error or node unreachable, 4 timed out. With -o json, the command prints one object per line.",
  options: {
    config: option(
      "FILE",
      "Check the destinations in this configuration file (TOML) from this machine, without a node.",
      anyText,
      { short: "c", complete: "file" },
    ),
    timeout: option("DURATION", "Maximum time for all checks, from 1s to 5m (default: 30s).", durationMs),
    ...nodeOptions,
  },
  examples: [
    { command: "blixard telemetry doctor", explanation: "Check whether telemetry arrives" },
    {
      command: `blixard telemetry doctor -o json | jq -r 'select(.check.finding).check | "\\(.finding): \\(.fix)"'`,
      explanation: "Print problems and fixes in a script",
    },
    {
      command: "blixard telemetry doctor --config blixard.toml",
      explanation: "Check the destinations before a node starts",
    },
    { command: "blixard telemetry doctor --timeout 2m", explanation: "Allow more time for backends that index slowly" },
  ],
  readOnly: true,
  run: async (context, _arguments, options) => {
    const timeoutMs = options.timeout ?? DEFAULT_TIMEOUT_MS;
    const responses =
      options.config === undefined
        ? diagnoseOnNode(context, timeoutMs)
        : await diagnoseHere(context, options, timeoutMs);
    return exitCodeOf(await showDiagnosis(responses, new DoctorView(context.printer.layout), context.printer));
  },
});

async function* diagnoseOnNode(
  { node, signal }: CommandContext,
  timeoutMs: number,
): AsyncGenerator<DiagnoseTelemetryResponse, void, void> {
  const telemetry = await node.client(TelemetryService);
  const request = { timeout: durationFromMs(timeoutMs) };
  try {
    yield* telemetry.diagnoseTelemetry(request, { signal, timeoutMs: timeoutMs + MARGIN_MS });
  } catch (error) {
    if (ConnectError.from(error).code !== Code.DeadlineExceeded) throw error;
    throw new WaitTimeoutError("the diagnosis did not finish in time", "See the node's log.");
  }
}

/** @throws BlixardError CONFIG_UNREADABLE, ConfigError */
async function diagnoseHere(
  { io, printer, signal }: CommandContext,
  { config: file, dataDir }: ConfigFlags,
  timeoutMs: number,
): Promise<AsyncIterable<DiagnoseTelemetryResponse>> {
  const { config, warnings } = await loadNodeConfig({ config: file, dataDir }, io);
  await printer.warn(...warnings);
  const { diagnoseConfig } = await import("#daemon/telemetry/telemetry-inspection.ts");
  return diagnoseConfig(config, { version, timeoutMs, signal });
}

/** @param findings findings of failed checks */
export function exitCodeOf(findings: readonly string[]): number {
  const others = findings.filter((finding) => finding !== "deadline_exceeded");
  if (others.some((finding) => !OUR_FAULTS.has(finding))) return exitCodes.yourFault;
  if (others.length > 0) return exitCodes.ourFault;
  return findings.length > 0 ? exitCodes.timedOut : exitCodes.done;
}
