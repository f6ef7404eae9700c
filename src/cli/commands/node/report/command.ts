/** `blixard node report` */
import { hostname } from "node:os";
import { resolve } from "node:path";
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { DiagnoseTelemetryResponseSchema, TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { approximateSize, formatDuration } from "#base/quantity.ts";
import { succeeds } from "#base/waiting.ts";
import { type Config, loadConfig, type LoadedConfig } from "#config/config.ts";
import { currentUserId } from "#config/paths.ts";
import { renderConfig } from "#config/show.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { Health } from "#gen/grpc/grpc/health/v1/health_pb.ts";
import { findNode, type NodeTarget } from "../../../client/find-node.ts";
import { NodeConnection } from "../../../client/node-connection.ts";
import { defineCommand, option, textOption } from "../../../command.ts";
import { type ConfigFlags, configOptions, loadNodeConfig } from "../../../config-sources.ts";
import type { CommandContext } from "../../../context.ts";
import type { CliIo } from "../../../io.ts";
import { outputOption } from "../../../node-options.ts";
import { isStandardOutput, openOutputFile } from "../../../output/output-file.ts";
import { printable } from "../../../output/text.ts";
import { durationMs } from "../../../values.ts";
import { version } from "../../../version.ts";
import { clusterParts, part } from "./cluster-parts.ts";
import { collectPart, packReport, type Part, problemLines } from "./parts.ts";

const DEFAULT_TIMEOUT_MS = 60_000;
const MAXIMUM_PART_BYTES = 16 * 2 ** 20;
/** The telemetry doctor accepts no other times. */
const DOCTOR_TIMEOUT_MS = { minimum: 1_000, maximum: 30_000 };

export const nodeReport = defineCommand({
  summary: "Writes an archive for a bug report.",
  description:
    "Run it on the node that has the problem, as the node's user. The archive has the versions, the findings of both doctors, the configuration, the logs and metrics of this node, and the state, events and traces of the cluster. It has no secrets, and no variables, commands or logs of guests. Its README.txt has the details.\n\nIf the node is down or has no quorum, the command writes what it can, and says what is missing. The exit code is 0 if the archive was written.",
  arguments: {
    file: {
      description: "File to write (default: blixard-report-TIME.tar.gz).",
      optional: true,
      complete: "file",
    },
  },
  options: {
    config: configOptions.config,
    dataDir: configOptions.dataDir,
    context: textOption(
      "NAME",
      "Read the cluster's state with this login. A node that is not a server shows only a part of it (default: ask this node).",
      { complete: "context" },
    ),
    logFile: textOption("FILE", "File with the node's log, if it does not run under systemd.", { complete: "file" }),
    timeout: option("DURATION", "Maximum time to collect the parts (default: 1m).", durationMs),
    output: outputOption,
  },
  examples: {
    "Write a report of this node": "blixard node report",
    "Add the log of a node that runs without systemd": "blixard node report --log-file node.log report.tar.gz",
  },
  readOnly: true,
  async run(context, { file: given }, options) {
    const { io, printer, signal } = context;
    // A package without the daemon must refuse the command, and not report each part as missing.
    await import("#daemon/report/versions.ts");
    const timeMs = io.now();
    const name = `blixard-report-${new Date(timeMs).toISOString().replaceAll(/[-:]|\.\d+/g, "")}`;
    const file = resolve(io.workingDirectory, given ?? `${name}.tar.gz`);
    await using output = await openOutputFile(file, {
      stdout: io.stdout,
      signal: io.interrupted,
      mode: 0o600,
      isSecret: true,
    });

    const timeoutMs = options.timeout ?? DEFAULT_TIMEOUT_MS;
    await printer.note(
      `Collecting the report on the machine ${hostname()}. This takes at most ${formatDuration(timeoutMs)}.`,
    );
    const { parts, warnings } = await collect(context, options, timeoutMs);
    signal.throwIfAborted();
    const archive = packReport({ name, timeMs, parts, warnings });
    await output.write(archive);
    await output.finish();

    await printer.warn(...warnings);
    const problems = problemLines(parts);
    if (problems.length > 0) await printer.note("warning: the report lacks these parts:", ...problems);
    if (await isStandardOutput(file)) return;
    if (printer.format === "table") {
      const size = approximateSize(archive.length);
      return printer.lines([printable(`${file} has the report (${size}). Its README.txt says what it contains.`)]);
    }
    const listed = parts.map(({ content, ...rest }) => ({ ...rest, sizeBytes: content.length }));
    return printer.json({ file, sizeBytes: archive.length, parts: listed, warnings: [...warnings] });
  },
});

interface Sources extends ConfigFlags {
  readonly context: string | undefined;
  readonly logFile: string | undefined;
}

async function collect({ io, trace, signal }: CommandContext, sources: Sources, timeoutMs: number) {
  const loading = loadNodeConfig(sources, io);
  const warnings = new Set<string>();
  const { config } = await loading.catch(() => {
    warnings.add("The configuration cannot be loaded, so the report has used the defaults.");
    return loadDefaults(sources, io);
  });
  const { dataDir, runDir } = config.node;
  const environment = { ...io.environment, ...(runDir === undefined ? {} : { BLIXARD_NODE__RUN_DIR: runDir }) };
  const connect = (target: NodeTarget): NodeConnection =>
    new NodeConnection({
      find: () => findNode(target, { environment, workingDirectory: io.workingDirectory }),
      trace,
      interrupted: () => signal,
      onOutdated: ({ cause }) => warnings.add(`The state may be old, because ${cause}.`),
    });
  // The current context may belong to another cluster.
  await using local = connect({ dataDir });
  await using login = sources.context === undefined ? undefined : connect({ context: sources.context });

  const parts = [
    { file: "config.toml", description: "as `blixard config show`", read: () => showConfig(loading) },
    ...(await hostParts(config, local, { io, timeoutMs, logFile: sources.logFile })),
    ...clusterParts(login ?? local),
  ];
  const limits = { clock: createSystemClock({ keepsAlive: true }), timeoutMs, maximumBytes: MAXIMUM_PART_BYTES };
  const collected = await Promise.all(parts.map((each) => collectPart(each, limits, signal)));
  return { parts: collected, warnings: [...warnings] };
}

function loadDefaults({ dataDir }: ConfigFlags, { environment, workingDirectory }: CliIo): Promise<LoadedConfig> {
  const text = dataDir ?? environment["BLIXARD_DATA_DIR"] ?? environment["BLIXARD_NODE__DATA_DIR"];
  const flags = text ? { "node.data_dir": { flag: "--data-dir", text } } : {};
  return loadConfig(undefined, { environment: {}, flags, host: { isRoot: currentUserId() === 0, workingDirectory } });
}

async function showConfig(loading: Promise<LoadedConfig>): Promise<string> {
  const { entries, fileDestinations, warnings } = await loading;
  return warnings.map((warning) => `# warning: ${warning}\n`).join("") + renderConfig(entries, fileDestinations);
}

async function hostParts(
  config: Config,
  local: NodeConnection,
  { io, timeoutMs, logFile }: { io: CliIo; timeoutMs: number; logFile: string | undefined },
): Promise<readonly Part[]> {
  const [{ checkHost }, { diagnoseConfig }, { readVersions }, logs, { readMetricsPage }] = await Promise.all([
    import("#daemon/doctor/check-host.ts"),
    import("#daemon/telemetry/telemetry-inspection.ts"),
    import("#daemon/report/versions.ts"),
    import("#daemon/report/logs.ts"),
    import("#daemon/report/metrics-page.ts"),
  ]);
  const { environment, workingDirectory } = io;
  const doctorMs = Math.min(Math.max(timeoutMs / 2, DOCTOR_TIMEOUT_MS.minimum), DOCTOR_TIMEOUT_MS.maximum);
  return [
    {
      file: "versions.txt",
      description: "Blixard, the machine and its programs",
      read: (signal) => readVersions(config, { version, environment, signal }),
    },
    part("doctor/node", "as `blixard node doctor`", DiagnoseTelemetryResponseSchema, async function* (call) {
      yield* await checkHost(config, environment, call.signal);
    }),
    part("doctor/telemetry", "as `blixard telemetry doctor`", DiagnoseTelemetryResponseSchema, async function* (call) {
      yield* (await succeeds(local.client(Health).check({}, { ...call, timeoutMs: doctorMs / 3 })))
        ? local
            .client(TelemetryService)
            .diagnoseTelemetry({ timeout: durationFromMs(doctorMs) }, { ...call, timeoutMs })
        : diagnoseConfig(config, { version, timeoutMs: doctorMs, signal: call.signal });
    }),
    ...logs.listLogs(config, { environment, logFile: logFile && resolve(workingDirectory, logFile) }),
    { file: "metrics.txt", description: "the node's metrics page", read: (signal) => readMetricsPage(config, signal) },
  ];
}
