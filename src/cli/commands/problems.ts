/** `blixard problems`, `silence` and `unsilence` */
import { create } from "@bufbuild/protobuf";
import {
  CreateSilenceResponseSchema,
  DeleteSilenceResponseSchema,
  ListProblemsResponseSchema,
  type Problem,
  ProblemService,
  ProblemSeverity,
  type Silence,
} from "#gen/api/blixard/v1/problem_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { countText } from "#view/counts.ts";
import { ageText, secondText } from "#view/time.ts";
import { durationToMessage } from "#wire/common-codec.ts";
import { pagesOf } from "../client/node-connection.ts";
import { defineCommand, flag, option, textOption } from "../command.ts";
import { changeOptions, nodeOptions } from "../node-options.ts";
import type { Style } from "../output/style.ts";
import type { Column } from "../output/table.ts";
import { printable } from "../output/text.ts";
import { usageError } from "../usage-error.ts";
import { durationMs } from "../values.ts";

const target = { description: "ID of a problem, or a subject such as node/n2, group/web or vm/db." };
const LABEL_WIDTH = "Request".length;

const silenceColumns: readonly Column<Silence>[] = [
  { title: "TARGET", value: (silence) => silence.target },
  { title: "PROJECT", value: ({ project }) => project },
  { title: "UNTIL", value: ({ endTime }) => secondText(endTime) },
  { title: "BY", value: ({ caller }) => caller },
  { title: "REASON", value: ({ reason }) => reason },
];

export const problems = defineCommand({
  summary: "Lists what is wrong now, since when, why, and what to do.",
  description:
    "It lists the cluster and all projects that you may see, unless you give --project. It exits with 1 if a problem is open and not silenced, and with 2 or 3 if it cannot tell.",
  arguments: { target: { description: `${target.description} Its consequences are shown too.`, optional: true } },
  options: {
    ended: flag("Also list the problems that have ended in the last week."),
    silences: flag("List the silences instead."),
    ...nodeOptions,
  },
  examples: {
    "Is anything wrong?": "blixard problems",
    "What happened last night?": "blixard problems --ended",
    "What is wrong with one group?": "blixard problems group/web",
  },
  readOnly: true,
  answersWithExitCode: true,
  async run({ node, io, printer }, { target: given = "" }, { ended, silences: listsSilences, project }) {
    const isSubject = given === "cluster" || given.includes("/");
    const id = isSubject ? "" : given;
    const pages = await pagesOf(node.client(ProblemService).listProblems, {
      allProjects: project === undefined,
      id,
      subject: isSubject ? given : "",
      // A message may name a problem that has ended since.
      withEnded: ended || id !== "",
      withConsequences: id !== "",
    });
    const list = create(ListProblemsResponseSchema, {
      problems: pages.flatMap((page) => page.problems),
      silences: pages.flatMap((page) => page.silences),
    });
    if (listsSilences) {
      const table = { rows: list.silences, columns: silenceColumns, whenEmpty: "Nothing is silenced." };
      return printer.list(ListProblemsResponseSchema, { silences: list.silences }, table);
    }
    if (id !== "" && list.problems.length === 0) {
      throw new BlixardError("PROBLEM_NOT_FOUND", `there is no problem ${id}`, {
        hint: "Give an ID from `blixard problems --ended`, or a subject such as group/web.",
      });
    }
    const open = list.problems.filter(({ endTime }) => endTime === undefined);
    await printer.message(ListProblemsResponseSchema, list, () => [
      ...list.problems.flatMap((problem) => [...problemLines(problem, io.now(), printer.style), ""]),
      summaryLine(open),
    ]);
    const counted = id === "" ? open : open.filter((problem) => problem.id === id);
    return counted.some(({ silence }) => silence === undefined) ? 1 : 0;
  },
});

function problemLines(problem: Problem, nowMs: number, style: Style): readonly string[] {
  const { id, project, startTime, endTime, evidence, silence } = problem;
  const isOpen = endTime === undefined;
  const age = startTime === undefined ? "" : `${secondText(startTime)} (${ageText(startTime, nowMs)} ago)`;
  const rows = [
    ["Since", age],
    ["Ended", secondText(endTime)],
    ["Why", problem.reason],
    ["Request", evidence?.failedRequest ?? ""],
    ["Log", evidence?.logLine ?? ""],
    ["Done", problem.response],
    ["To do", isOpen ? problem.advice : ""],
    ["Trace", evidence?.failedTraceId || problem.traceId],
    ["Silent", silence ? `until ${secondText(silence.endTime)}, by ${silence.caller}: ${silence.reason}` : ""],
    ["ID", id],
  ] as const;
  const place = project === "" || project === DEFAULT_PROJECT ? "" : ` (project ${project})`;
  return [
    `${stateText(problem, style)}  ${style("bold", printable(`${problem.title}${place}`))}`,
    ...rows.flatMap(([label, text]) =>
      text === "" ? [] : `  ${style("dim", label.padEnd(LABEL_WIDTH))}  ${printable(text)}`,
    ),
  ];
}

function stateText({ severity, endTime, silence }: Problem, style: Style): string {
  if (endTime !== undefined) return style("green", "ENDED");
  if (silence !== undefined) return style("dim", "SILENCED");
  return severity === ProblemSeverity.FAILURE ? style("red", "FAILURE") : style("yellow", "WARNING");
}

function summaryLine(open: readonly Problem[]): string {
  const silencedCount = open.filter(({ silence }) => silence !== undefined).length;
  if (open.length === 0) return "No problems.";
  return `${countText(open.length, "problem")}${silencedCount === 0 ? "" : `, ${silencedCount} silenced`}.`;
}

export const silence = defineCommand({
  summary: "Silences a problem, or all problems of a subject, for a while.",
  description:
    "A silenced problem stays on the list, but makes no message and does not count for the exit code. A subject can be silenced before it has a problem. A later silence of the same target replaces this one.",
  arguments: { target },
  options: {
    for: option("DURATION", "How long the silence lasts, at most 90d. Required.", durationMs),
    reason: textOption("TEXT", "Why, for your colleagues. Required."),
    ...changeOptions,
  },
  examples: { "Before maintenance": 'blixard silence node/n2 --for 2h --reason "new disk"' },
  async run({ node, printer }, given, { for: lastsMs, reason, operationId = "" }) {
    if (lastsMs === undefined || reason === undefined)
      return usageError("a silence needs an end and a reason", 'Add them, for example --for 2h --reason "new disk".');
    const request = { ...given, reason, duration: durationToMessage(lastsMs), operationId };
    const response = await node.client(ProblemService).createSilence(request);
    const outcome = `${given.target} is silenced until ${secondText(response.silence?.endTime)}`;
    return printer.outcome(CreateSilenceResponseSchema, response, outcome);
  },
});

export const unsilence = defineCommand({
  summary: "Ends a silence early.",
  arguments: { target },
  options: changeOptions,
  examples: { "After maintenance": "blixard unsilence node/n2" },
  async run({ node, printer }, given, { operationId = "" }) {
    const response = await node.client(ProblemService).deleteSilence({ ...given, operationId });
    await printer.outcome(DeleteSilenceResponseSchema, response, `${given.target} is no longer silenced`);
  },
});
