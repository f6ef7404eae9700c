/** Builds the HTTP request that each service expects, within its documented limits of size. Pure. */
import { createHmac } from "node:crypto";
import { toJson } from "@bufbuild/protobuf";
import type { NotifierSpec } from "#gen/api/blixard/v1/notifier_pb.ts";
import { ProblemSchema } from "#gen/api/blixard/v1/problem_pb.ts";
import { type NotifierFormat, withoutKeyPrefix } from "#model/notifier.ts";
import { timeFromMessage } from "#wire/common-codec.ts";
import { cut, type MessageText, textOf, type Tone } from "./message-text.ts";
import type { Message } from "./messenger.ts";

export type HttpFormat = Exclude<NotifierFormat, "mail">;

export interface HttpRequest {
  readonly url: URL;
  readonly headers: Readonly<Record<string, string>>;
  /** Undefined: it is a GET. */
  readonly body: string | undefined;
}

const SLACK_SECTION_LENGTH = 3_000;
const SLACK_HEADER_LENGTH = 150;
const DISCORD_TITLE_LENGTH = 256;
const DISCORD_DESCRIPTION_LENGTH = 4_096;
const TELEGRAM_LENGTH = 4_096;
/** From 4,096 bytes on, ntfy makes an attachment of a message. Its push services have that size for all fields together. */
const NTFY_BYTES = 3_000;

const SLACK_ESCAPES: Readonly<Record<string, string>> = { "&": "&amp;", "<": "&lt;", ">": "&gt;" };
const DISCORD_COLORS: Readonly<Record<Tone, number>> = {
  failure: 0xd92d20,
  warning: 0xf79009,
  resolved: 0x12b76a,
  test: 0x667085,
};
const NTFY_HEADERS: Readonly<Record<Tone, Readonly<Record<string, string>>>> = {
  failure: { priority: "high", tags: "rotating_light" },
  warning: { priority: "default", tags: "warning" },
  resolved: { priority: "low", tags: "white_check_mark" },
  test: { priority: "default" },
};

export function requestOf(format: HttpFormat, spec: NotifierSpec, message: Message, nowMs: number): HttpRequest {
  const url = new URL(spec.url);
  const text = textOf(message, spec.consoleUrl);
  switch (format) {
    case "ping":
      return { url, headers: {}, body: undefined };
    case "webhook":
      return signed(asJson(url, webhookPayload(message, text, nowMs)), spec.signingKey, message.id, nowMs);
    case "slack":
      return asJson(url, slackPayload(text));
    case "discord":
      // Otherwise, Discord answers before it has stored the message, and reports no error.
      url.searchParams.set("wait", "true");
      return asJson(url, discordPayload(text));
    case "telegram": {
      const chat = Object.fromEntries(url.searchParams);
      url.search = "";
      return asJson(url, { ...chat, ...telegramPayload(text) });
    }
    case "ntfy":
      return ntfyRequest(url, text);
  }
}

function asJson(url: URL, payload: object): HttpRequest {
  return { url, headers: { "content-type": "application/json" }, body: JSON.stringify(payload) };
}

function webhookPayload({ clusterName, notifier, notices: [notice] }: Message, text: MessageText, nowMs: number) {
  const problem = notice?.problem;
  const event = problem?.endTime === undefined ? "problem.opened" : "problem.ended";
  return {
    type: problem === undefined ? "notifier.test" : event,
    timestamp: new Date(notice === undefined ? nowMs : timeFromMessage(notice.time)).toISOString(),
    data: {
      cluster: clusterName,
      notifier,
      title: text.headline,
      text: text.lines.join("\n"),
      link: text.link,
      problem: problem && toJson(ProblemSchema, problem),
    },
  };
}

/** Signs as Standard Webhooks specifies. The time is that of the attempt, because receivers refuse old ones. */
function signed(request: HttpRequest, signingKey: string, id: string, nowMs: number): HttpRequest {
  const seconds = String(Math.floor(nowMs / 1000));
  const key = Buffer.from(withoutKeyPrefix(signingKey), "base64");
  const signature = createHmac("sha256", key).update(`${id}.${seconds}.${request.body}`).digest("base64");
  const headers = { "webhook-id": id, "webhook-timestamp": seconds, "webhook-signature": `v1,${signature}` };
  return { ...request, headers: { ...request.headers, ...headers } };
}

function slackPayload({ headline, lines, link }: MessageText) {
  const escape = (character: string): string => SLACK_ESCAPES[character] ?? character;
  const escaped = (text: string, maximum: number): string =>
    cut(text, maximum, (character) => escape(character).length).replaceAll(/[&<>]/g, escape);
  const plain = (text: string, maximum: number) => ({ type: "plain_text", text: escaped(text, maximum), emoji: false });
  const anchor = `<${escaped(link, SLACK_SECTION_LENGTH)}|Open in the console>`;
  return {
    // Phones show this.
    text: escaped(headline, SLACK_HEADER_LENGTH),
    mrkdwn: false,
    unfurl_links: false,
    blocks: [
      { type: "header", text: plain(headline, SLACK_HEADER_LENGTH) },
      { type: "section", text: plain(lines.join("\n"), SLACK_SECTION_LENGTH) },
      { type: "section", text: { type: "mrkdwn", text: anchor, verbatim: true } },
    ],
  };
}

/** Discord has no plain text. A code block comes closest, because only its fence has a meaning there. */
function discordPayload({ tone, headline, lines, link }: MessageText) {
  const markup = /[\\*_~`|<]/g;
  const title = cut(headline, DISCORD_TITLE_LENGTH, (character) => character.replaceAll(markup, "\\$&").length);
  const [start, end] = ["```\n", `\n\`\`\`\n[Open in the console](${link})`];
  const body = lines.join("\n").replaceAll(/`(?=`)/g, "`\u200B");
  const description = start + cut(body, DISCORD_DESCRIPTION_LENGTH - start.length - end.length) + end;
  return {
    allowed_mentions: { parse: [] },
    embeds: [{ title: title.replaceAll(markup, "\\$&"), description, color: DISCORD_COLORS[tone] }],
  };
}

/** Telegram finds mentions and commands even in plain text, but not in code. Offsets count units of UTF-16. */
function telegramPayload({ headline, lines, link }: MessageText) {
  const around = (body: string): string => `${headline}\n${body}\n${link}`;
  const body = cut(lines.join("\n"), TELEGRAM_LENGTH - around("").length);
  return {
    text: around(body),
    parse_mode: undefined,
    entities: [
      { type: "code", offset: 0, length: headline.length },
      { type: "pre", offset: headline.length + 1, length: body.length },
    ],
    link_preview_options: { is_disabled: true },
  };
}

function ntfyRequest(url: URL, { tone, headline, lines, link }: MessageText): HttpRequest {
  const title = `=?UTF-8?B?${Buffer.from(headline).toString("base64")}?=`;
  const headers = { "content-type": "text/plain; charset=utf-8", title, click: link, ...NTFY_HEADERS[tone] };
  return { url, headers, body: cut(lines.join("\n"), NTFY_BYTES, (character) => Buffer.byteLength(character)) };
}
