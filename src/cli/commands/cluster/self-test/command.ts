/**
 * `blixard cluster test`: runs the steps in a project of its own, prints their results, and removes the project.
 *
 * It uses only the public API, so it works through a login, and tests what users get. It removes whatever its project
 * lists, so the removal can be repeated after a crash. It has no default place for backups, because none would be safe
 * on every cluster.
 */
import { create, type JsonValue } from "@bufbuild/protobuf";
import { type BackupTargetSpec, BackupTargetSpecSchema } from "#gen/api/blixard/v1/backup_target_pb.ts";
import { type Node, NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { causeChain } from "#base/errors.ts";
import { formatDuration } from "#base/quantity.ts";
import { MAXIMUM_TIMER_MS } from "#base/waiting.ts";
import { backupTargetKind } from "#kinds/declared/backup/backup-target.ts";
import { MINIMUM_KEY_BYTES } from "#model/backup/archive.ts";
import { addProjectToCommands } from "#model/project.ts";
import { someNames } from "#view/counts.ts";
import { isUp, nodeState } from "#view/node-texts.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { NEVER_INTERRUPTED } from "../../../client/node-connection.ts";
import { sendSpans } from "../../../client/send-spans.ts";
import { defineCommand, flag, option, textOption } from "../../../command.ts";
import type { CommandContext } from "../../../context.ts";
import { exitCodes, WaitTimeoutError } from "../../../failure.ts";
import { requireWithin } from "../../../field-options.ts";
import type { CliIo } from "../../../io.ts";
import { nodeOptions } from "../../../node-options.ts";
import { createProgress } from "../../../output/progress.ts";
import type { StyleName } from "../../../output/style.ts";
import { fit, printable } from "../../../output/text.ts";
import { CommandTrace } from "../../../trace/command-trace.ts";
import { usageError } from "../../../usage-error.ts";
import { durationMs, wholeNumber } from "../../../values.ts";
import { startLimit } from "../../../wait.ts";
import { withAwsVariables } from "../../backup/target.ts";
import type { StepContext } from "./guests.ts";
import { type Finding, planSteps, type Scene } from "./steps.ts";
import { createProject, removeProject, requireTestProject } from "./test-project.ts";

interface Result extends Omit<Finding, "outcome"> {
  readonly step: string;
  readonly outcome: Finding["outcome"] | "failed";
  readonly traceId?: string;
  readonly hint?: string | undefined;
}

interface Run {
  readonly command: CommandContext;
  readonly project: string;
  readonly timeoutMs: number;
  readonly results: Result[];
}

const DEFAULT_TIMEOUT_MS = 300_000;
const DEFAULT_NODES = 16;
const NODE_LIMITS = { minimum: 1, maximum: 256 };
/** A wait that reaches the time limit says what is missing, so it gets this head start on the end of all calls. */
const MARGIN_MS = 5_000;
const COLOURS: Readonly<Record<Result["outcome"], StyleName>> = { ok: "green", skipped: "dim", failed: "red" };
const COLUMN_WIDTH = 7;
const { project: _ownProject, ...optionsWithoutProject } = nodeOptions;

export const clusterTest = defineCommand({
  summary: "Tests the cluster with real guests, and prints the figures.",
  description:
    "Creates a project of its own, and tries a boot on each node, the private network between the nodes, a live move, a volume with two copies, and a backup with its restore. Then it removes the project with all that it has, also after a failure or Ctrl-C. It needs the role admin, and changes no other VM or node.\n\nExit codes: 0 no step has failed (steps may be skipped), 1 a step has failed, or no guest has booted.",
  options: {
    backups: textOption(
      "URL",
      "Place for the backup: a folder that all nodes share, or s3://BUCKET/PREFIX with the AWS_… variables of your shell. The test uses a new folder in it (default: skip the backup).",
    ),
    nodes: option("N", `Maximum number of nodes on which a guest boots (default: ${DEFAULT_NODES}).`, (text) =>
      requireWithin(NODE_LIMITS, wholeNumber(text), text, String),
    ),
    timeout: option("DURATION", "Maximum time for each step (default: 5m).", durationMs),
    keep: flag("Keep the project, so that you can look at its VMs."),
    remove: textOption("PROJECT", "Only remove what an earlier test has left."),
    ...optionsWithoutProject,
  },
  examples: {
    "Test a new cluster": "blixard cluster test",
    "Also test a backup and its restore": "blixard cluster test --backups /mnt/backups",
    "Remove the project of a test that was killed": "blixard cluster test --remove cluster-test-1a2b3c4d",
  },
  async run(command, _arguments, { backups, nodes = DEFAULT_NODES, timeout = DEFAULT_TIMEOUT_MS, keep, remove }) {
    const { io, printer } = command;
    if (remove !== undefined && keep) usageError("--keep and --remove exclude each other", "Use one of them.");
    const project = remove ?? `cluster-test-${io.randomHex(4)}`;
    const run: Run = { command, project, timeoutMs: timeout, results: [] };
    if (remove === undefined) await testInProject(run, { backups, nodes, keep });
    else {
      await requireTestProject(command, project);
      await show(run, await cleanUp(run));
    }
    const { results } = run;
    const hasBooted = remove !== undefined || results.some(({ step, outcome }) => step === "boot" && outcome === "ok");
    const passed = hasBooted && !command.signal.aborted && results.every(({ outcome }) => outcome !== "failed");
    if (printer.format !== "table") await printer.json(toJson({ project, passed, steps: results }));
    else if (remove === undefined && !command.signal.aborted)
      await printer.lines(["", summarize(results, passed, hasBooted)]);
    return passed ? exitCodes.done : exitCodes.yourFault;
  },
});

async function testInProject(run: Run, options: { backups: string | undefined; nodes: number; keep: boolean }) {
  const { command, project } = run;
  const { io, printer, node, signal } = command;
  const backupTarget = options.backups === undefined ? undefined : targetIn(options.backups, project, io);
  const nodes = (await node.client(NodeService).listNodes({})).nodes.filter(({ removed }) => !removed);
  const usable = nodes.filter((each) => isUp(each) && each.schedulable);
  const scene: Scene = { backupTarget, guests: [] };
  // A lost SSH session must not leave guests behind either.
  io.interruptOnHangup();
  await createProject(command, project);
  let removal: Result;
  try {
    await printer.note(`The test runs in the new project ${project}.`);
    for (const message of describeUntested(nodes, usable, options.nodes))
      await show(run, { step: "boot", outcome: "skipped", message });
    for (const step of planSteps(Math.min(usable.length, options.nodes))) {
      const result = await runStep(run, step.name, signal, (context) => step.run(context, scene));
      if (signal.aborted) break;
      await show(run, result);
      if (result.outcome === "failed" && step.isEssential === true) break;
    }
    if (signal.aborted && !options.keep)
      await printer.note(
        `The test was interrupted, and removes its project. If you end that too: ${removeCommand(run)}`,
      );
  } finally {
    const kept = { step: "remove", outcome: "skipped", message: `do it later with ${removeCommand(run)}` } as const;
    removal = options.keep ? kept : await cleanUp(run, scene.triedPlace);
  }
  await show(run, removal);
}

/** The target is encrypted with a key that nobody keeps. @throws BlixardError INVALID_ARGUMENT */
function targetIn(place: string, project: string, io: CliIo): BackupTargetSpec {
  const url = `${place.replace(/\/+$/, "")}/${project}`;
  // An admin has named the endpoint, so it may be at any address.
  const reach = url.startsWith("s3:") ? "nodes" : "";
  const typed = create(BackupTargetSpecSchema, { url, reach, key: io.randomHex(MINIMUM_KEY_BYTES) });
  const spec = withAwsVariables(typed, io.environment);
  // A wrong option ends the command now, not in its last step.
  return backupTargetKind.normalize?.(spec) ?? spec;
}

function describeUntested(nodes: readonly Node[], usable: readonly Node[], maximum: number): readonly string[] {
  const unusable = nodes.filter((node) => !usable.includes(node)).map((node) => `${node.id} (${nodeState(node)})`);
  return [
    ...(unusable.length === 0 ? [] : [`these nodes take no guests: ${someNames(unusable, 8)}`]),
    ...(usable.length <= maximum ? [] : [`only ${maximum} of ${usable.length} nodes get a guest; --nodes sets this`]),
  ];
}

async function cleanUp(run: Run, triedPlace?: string): Promise<Result> {
  const { project } = run;
  // A short --timeout must not leave things behind.
  const patient = { ...run, timeoutMs: Math.max(run.timeoutMs, DEFAULT_TIMEOUT_MS) };
  const result = await runStep(patient, "remove", NEVER_INTERRUPTED, async (context) => {
    const places = await removeProject(context, project, triedPlace);
    const rest = places.map((place) => `. Only the empty target remains: you can delete ${place}`).join("");
    return { outcome: "ok", message: `project ${project} is removed with all that it had${rest}` };
  });
  return result.outcome === "failed" ? { ...result, hint: `Remove the rest with ${removeCommand(run)}.` } : result;
}

/** Gives the step its own trace, time limit and connection. It never throws. */
async function runStep(
  { command, project, timeoutMs }: Run,
  step: string,
  interrupted: AbortSignal,
  work: (context: StepContext) => Promise<Finding>,
): Promise<Result> {
  const io = withoutProgress(command.io);
  const timeout = AbortSignal.timeout(Math.min(timeoutMs + MARGIN_MS, MAXIMUM_TIMER_MS));
  const signal = AbortSignal.any([interrupted, timeout]);
  const trace = new CommandTrace("cluster test", { ...io, startTimeMs: io.now() }, true);
  const { traceId } = trace.context;
  await using node = command.node.inProject(project, { trace, interrupted: () => signal });
  using progress = command.io.stderr.isTerminal ? createProgress(command.io, step) : undefined;
  progress?.update("running", "");
  const finish = (exitCode: number, failure?: unknown) =>
    sendSpans(node, trace, { exitCode, failure, processId: io.processId });
  try {
    const finding = await work({ ...command, io, node, trace, signal, limit: startLimit(timeoutMs) });
    await finish(exitCodes.done);
    return { step, ...finding, traceId };
  } catch (thrown) {
    const late = `the step is not done after ${formatDuration(timeoutMs)}`;
    const error = timeout.aborted ? new WaitTimeoutError(late, "To wait longer, use --timeout.") : fromRpcError(thrown);
    await finish(exitCodes.yourFault, error);
    const hint = error.hint && addProjectToCommands(error.hint, project);
    return { step, outcome: "failed", message: causeChain(error).join(": "), hint, traceId };
  }
}

/** The waits of a step would print their progress between the results. */
function withoutProgress(io: CliIo): CliIo {
  const stderr = { isTerminal: false, columns: io.stderr.columns, write: () => Promise.resolve() };
  return { ...io, stderr, now: () => io.now(), randomHex: (bytes) => io.randomHex(bytes) };
}

async function show({ command: { printer }, results }: Run, result: Result): Promise<void> {
  results.push(result);
  if (printer.format !== "table") return;
  const { step, outcome, message, hint, traceId } = result;
  const [first = "", ...more] = message.split("\n");
  if (outcome === "failed") more.push(...(hint ? [`next: ${hint}`] : []), `trace: blixard vm trace --id ${traceId}`);
  await printer.lines([
    `${printer.style(COLOURS[outcome], fit(outcome, COLUMN_WIDTH))}  ${fit(step, COLUMN_WIDTH)}  ${printable(first)}`,
    ...more.map((line) => " ".repeat(2 * COLUMN_WIDTH + 4) + printable(line)),
  ]);
}

function summarize(results: readonly Result[], passed: boolean, hasBooted: boolean): string {
  const count = (outcome: string): string => `${results.filter((each) => each.outcome === outcome).length} ${outcome}`;
  const counts = Object.keys(COLOURS).map(count).join(", ");
  if (passed) return `The test has passed: ${counts}.`;
  return `The test has failed: ${counts}.${hasBooted ? "" : " No guest has booted."} With --keep, its VMs stay for you to look at.`;
}

function removeCommand({ project }: Run): string {
  return `\`blixard cluster test --remove ${project}\``;
}

/** Leaves out what is undefined, and rounds the figures. */
function toJson(value: object): JsonValue {
  const round = (_key: string, each: unknown): unknown => (typeof each === "number" ? Number(each.toFixed(3)) : each);
  return JSON.parse(JSON.stringify(value, round)) as JsonValue;
}
