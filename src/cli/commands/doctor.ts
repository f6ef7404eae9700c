/** `blixard node doctor` and `blixard telemetry doctor` */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Code, ConnectError } from "@connectrpc/connect";
import { type DiagnoseTelemetryResponse, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { defineCommand, option, textOption } from "../command.ts";
import { type ConfigFlags, configOptions, loadNodeConfig } from "../config-sources.ts";
import type { CommandContext } from "../context.ts";
import { exitCodes, WaitTimeoutError } from "../failure.ts";
import { nodeOptions, outputOption } from "../node-options.ts";
import { showDiagnosis } from "../output/doctor-view.ts";
import { durationMs } from "../values.ts";
import { version } from "../version.ts";

export const nodeDoctor = defineCommand({
  summary: "Checks this machine before its first VM.",
  description:
    "Checks this machine for a node with this configuration and this user: programs and their versions, KVM with a test guest, kernel modules, control groups, AppArmor, the clock, ports, the disk, and what private networks need. It needs no node, and does not disturb one that runs. With only --data-dir, a node that runs there makes the checks with its own settings.\n\nExit codes: 0 a node can run guests (there may be warnings), 1 it cannot, and the fix is shown. With -o json, the command prints one object per line.",
  options: { config: configOptions.config, dataDir: configOptions.dataDir, output: outputOption },
  examples: {
    "Check this machine before the first VM": "blixard node doctor",
    "Print problems and fixes in a script": `blixard node doctor -o json | jq -r 'select(.check.finding).check | "\\(.finding): \\(.fix)"'`,
  },
  readOnly: true,
  run: async ({ io, printer, signal }, _arguments, options) => {
    const { config, warnings } = await loadNodeConfig(options, io);
    await printer.warn(...warnings);
    const { checkHost } = await import("#daemon/doctor/check-host.ts");
    const columns = { stepWidth: "qemu-storage-daemon".length, hasSignals: false };
    const { askOwnNode } = await import("#daemon/doctor/running-node.ts");
    const namesNode = options.dataDir !== undefined && options.config === undefined;
    const ofNode = namesNode ? await askOwnNode(config, signal) : undefined;
    const failures = await showDiagnosis(ofNode ?? (await checkHost(config, io.environment, signal)), printer, columns);
    return failures.length === 0 ? exitCodes.done : exitCodes.yourFault;
  },
});

const DEFAULT_TIMEOUT_MS = 30_000;
/** The node enforces the timeout itself. This is for a node that no longer responds. */
const MARGIN_MS = 10_000;
/** Findings that are bugs in Blixard. */
const OUR_FAULTS: ReadonlySet<string> = new Set(["page_invalid"]);

export const telemetryDoctor = defineCommand({
  summary: "Checks whether telemetry arrives, and suggests fixes.",
  description:
    "The node sends a test span, metric and log record to each destination, and reports every step: name resolution, connection, TLS, credentials and acknowledgement. If [observability.doctor] names a Prometheus, Jaeger or Tempo server, the node also reads the data back. Then it checks its metrics page, clock, queues, spool, losses and cardinality.\n\nExit codes: 0 no problem (there may be warnings), 1 a problem was found and its fix is shown, 3 internal error or node unreachable, 4 timed out. With -o json, the command prints one object per line.",
  options: {
    config: textOption(
      "FILE",
      "Check the destinations in this configuration file (TOML) from this machine, without a node.",
      { short: "c", complete: "file" },
    ),
    timeout: option("DURATION", "Maximum time for all checks, from 1s to 5m (default: 30s).", durationMs),
    ...nodeOptions,
  },
  examples: {
    "Check whether telemetry arrives": "blixard telemetry doctor",
    "Print problems and fixes in a script": `blixard telemetry doctor -o json | jq -r 'select(.check.finding).check | "\\(.finding): \\(.fix)"'`,
    "Check the destinations before a node starts": "blixard telemetry doctor --config blixard.toml",
    "Allow more time for backends that index slowly": "blixard telemetry doctor --timeout 2m",
  },
  readOnly: true,
  run: async (context, _arguments, options) => {
    const timeoutMs = options.timeout ?? DEFAULT_TIMEOUT_MS;
    const responses =
      options.config === undefined
        ? diagnoseOnNode(context, timeoutMs)
        : await diagnoseHere(context, options, timeoutMs);
    return exitCodeOf(await showDiagnosis(responses, context.printer));
  },
});

async function* diagnoseOnNode(
  { node }: CommandContext,
  timeoutMs: number,
): AsyncGenerator<DiagnoseTelemetryResponse, void, void> {
  const telemetry = node.client(TelemetryService);
  const request = { timeout: durationFromMs(timeoutMs) };
  try {
    yield* telemetry.diagnoseTelemetry(request, { timeoutMs: timeoutMs + MARGIN_MS });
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
