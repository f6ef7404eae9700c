/** Makes the plain text of a message, which every format wraps. Pure. */
import { stripVTControlCharacters } from "node:util";
import { formatDuration } from "#base/quantity.ts";
import { type Problem, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import type { Notice } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import { CONSOLE_PORT } from "#model/notifier.ts";
import { minuteText, timeFromMessage } from "#wire/common-codec.ts";
import type { Message } from "./messenger.ts";

/** The most urgent comes first. */
const TONES = ["failure", "warning", "resolved", "test"] as const;
export type Tone = (typeof TONES)[number];

export interface MessageText {
  readonly tone: Tone;
  /** It is one line. */
  readonly headline: string;
  /** Each line comes from the cluster. What a guest has written stays within one of them. */
  readonly lines: readonly string[];
  /** It has no character that ends a link in a markup language. */
  readonly link: string;
}

const MAXIMUM_HEADLINE = 150;
const MAXIMUM_LINE = 600;
const MAXIMUM_LINK = 600;
const LABELS: Readonly<Record<Tone, string>> = {
  failure: "Failure",
  warning: "Warning",
  resolved: "Resolved",
  test: "Test",
};
/** These problems end with the next attempt, or with time. That does not mean that their cause is gone. */
const PAST_EVENTS: ReadonlySet<string> = new Set(["apply_failed", "release_failed"]);

export function textOf(message: Message, consoleUrl: string): MessageText {
  const { tone, title, lines, path } = contentOf(message);
  const base = consoleUrl.replace(/\/+$/, "") || `http://127.0.0.1:${CONSOLE_PORT}`;
  const link = base + path.toWellFormed().replaceAll(/[^\w/?&=%.~-]/gu, percentEncoded);
  return {
    tone,
    headline: cut(oneLine(title), MAXIMUM_HEADLINE),
    lines: lines.map((line) => cut(oneLine(line), MAXIMUM_LINE)),
    link: link.length > MAXIMUM_LINK ? `${base}/problems` : link,
  };
}

function contentOf({ clusterName, notifier, notices, isBrief = false }: Message) {
  const [first] = notices;
  if (first === undefined) {
    return {
      tone: "test" as const,
      title: `[${clusterName}] Test: notifier ${notifier.name} works`,
      lines: ["Somebody has run `blixard notifier test`. Messages about problems will arrive here."],
      path: `/notifiers/${notifier.name}?project=${notifier.project}`,
    };
  }
  if (notices.length === 1) {
    const lines = isBrief ? ["The receiver has refused the details. The console has them."] : detailsOf(first);
    return {
      tone: toneOf(first),
      title: headlineOf(first, clusterName),
      lines,
      path: first.problem?.path || "/problems",
    };
  }
  const tones = notices.map(toneOf);
  const endedCount = tones.filter((tone) => tone === "resolved").length;
  return {
    tone: TONES.find((tone) => tones.includes(tone)) ?? "warning",
    title: `[${clusterName}] Problems: ${notices.length - endedCount} new, ${endedCount} ended`,
    lines: [
      "`blixard problems` shows why, and what to do.",
      ...(isBrief ? [] : notices.map((notice) => headlineOf(notice, ""))),
    ],
    path: "/problems",
  };
}

function toneOf({ problem }: Notice): Tone {
  if (problem?.endTime !== undefined) return "resolved";
  return problem?.severity === ProblemSeverity.FAILURE ? "failure" : "warning";
}

/** `[prod/shop] Failure: the release of web has failed` */
function headlineOf(notice: Notice, clusterName: string): string {
  const place = [clusterName, notice.problem?.project].filter(Boolean).join("/");
  const tone = toneOf(notice);
  const label = tone === "resolved" && PAST_EVENTS.has(notice.problem?.kind ?? "") ? "Closed" : LABELS[tone];
  return `${place && `[${place}] `}${label}: ${notice.problem?.title}`;
}

/** What a guest has written comes last, so that a service's limit of size takes nothing else away. */
function detailsOf({ problem, isFlapping }: Notice): readonly string[] {
  if (problem === undefined) return [];
  if (problem.endTime !== undefined) return [periodText(problem)];
  const { reason, response, advice, traceId, evidence, startTime } = problem;
  const entries = [
    ["What happened", reason],
    ["What the cluster did", response],
    ["What to do", advice],
    ["Since", minuteText(startTime)],
    ["Note", isFlapping ? "It comes and goes. The next message follows when it has stayed away for a while." : ""],
    ["Trace", traceId],
    ["Trace of the failed request", evidence?.failedTraceId === traceId ? "" : evidence?.failedTraceId],
    ["Failed request", evidence?.failedRequest],
    ["Log", evidence?.logLine],
  ];
  return entries.flatMap(([label, text]) => (text ? `${label}: ${text}` : []));
}

function periodText({ startTime, endTime }: Problem): string {
  const seconds = Math.max(1, Math.round((timeFromMessage(endTime) - timeFromMessage(startTime)) / 1000));
  return `It began at ${minuteText(startTime)}, and ended after ${formatDuration(seconds * 1000)}.`;
}

/** Removes colours, and the characters that break a line, hide text or turn it around. */
export function oneLine(text: string): string {
  return stripVTControlCharacters(text.toWellFormed())
    .replaceAll(/\p{Cf}/gu, "")
    .replaceAll(/[\p{Cc}\s]+/gu, " ")
    .trim();
}

/**
 * Shortens a text, and marks that. It never splits a character.
 * @param sizeOf returns what one character counts. Default: its units of UTF-16
 */
export function cut(text: string, maximum: number, sizeOf = (character: string): number => character.length): string {
  let [size, end] = [0, 0];
  for (const character of text) {
    size += sizeOf(character);
    if (size > maximum) return `${text.slice(0, end)}…`;
    if (size + sizeOf("…") <= maximum) end += character.length;
  }
  return text;
}

function percentEncoded(character: string): string {
  return Buffer.from(character).toString("hex").toUpperCase().replaceAll(/../g, "%$&");
}
