/**
 * A notifier is an address that gets a message when a problem opens, and when it ends. `control/notifier/` sends them.
 *
 * Most services put the credentials into the address, so all of it is a secret, and no error repeats a part of it.
 */
import { unlessThrown } from "#base/errors.ts";
import { percentDecoded } from "#base/url-parts.ts";
import { type Notifier, NotifierSchema, NotifierService, type NotifierSpec } from "#gen/api/blixard/v1/notifier_pb.ts";
import { powersOfReach, reaches } from "#model/backup/endpoint-reach.ts";
import { invalid } from "#model/names.ts";
import {
  CONSOLE_PORT,
  formatOf,
  type NotifierFormat,
  notifierFormats,
  notifierLimits,
  SIGNING_KEY,
  withoutKeyPrefix,
} from "#model/notifier.ts";
import { choiceField, durationField, flagField, textField, wordsField } from "#model/vm/vm-field-kinds.ts";
import { minuteText } from "#wire/common-codec.ts";
import { defineKind, type Kind, type ObjectOf } from "../kind.ts";
import { isSet } from "../spec.ts";

export type StoredNotifier = ObjectOf<Notifier>;

/** It has no name, comment or quotes, so it needs no escaping in a header or in a command of SMTP. */
const MAIL_ADDRESS = /^[\w.+=&'-]{1,64}@[A-Za-z0-9.-]{1,189}$/;
const MESSAGE_FORMATS = notifierFormats.filter((format) => format !== "ping");
/** Other formats have no use for these fields. */
const FORMATS_OF_FIELDS: Readonly<Record<string, readonly string[]>> = {
  signingKey: ["webhook"],
  to: ["mail"],
  from: ["mail"],
  every: ["ping"],
  onlyFailures: MESSAGE_FORMATS,
  consoleUrl: MESSAGE_FORMATS,
};

export const notifierKind: Kind<Notifier> = defineKind({
  name: "notifier",
  plural: "notifiers",
  summary: "chats, mailboxes and webhooks that get a message about each problem",
  example: ["ops", "https://chat.example.com/hooks/TOKEN", "--format", "slack"],
  examples: {
    "Report all problems of the cluster to Slack":
      "blixard notifier create ops https://hooks.slack.com/services/T0/B0/TOKEN --cluster",
    "Send mail about one project":
      "blixard notifier create team smtp://USER:PASSWORD@mail.example.com --from blixard@example.com --to team@example.com --project shop",
    "Let an outside service notice when the cluster is dead":
      "blixard notifier create alive https://hc-ping.com/UUID --format ping",
  },
  schema: NotifierSchema,
  service: NotifierService,
  fields: {
    url: textField({
      title: "URL",
      summary: "The receiver's address, with its token or password. It is never shown again",
      placeholder: "URL",
      maximumLength: 2048,
      pattern: /^[!-~]+$/,
      expectation: "a URL",
    }),
    format: choiceField({
      title: "Format",
      summary: "What the receiver expects. A ping is a regular request without a message",
      otherwise: "the service that the URL names, or else webhook",
      choices: notifierFormats,
      default: undefined,
    }),
    cluster: flagField({
      title: "Whole cluster",
      summary: "Report the problems of the nodes and of all projects, not only those of its project. It needs an admin",
      default: false,
    }),
    onlyFailures: flagField({ title: "Only failures", summary: "Leave out warnings", default: false }),
    signingKey: textField({
      title: "Signing key",
      summary: "The key that signs a webhook, as whsec_BASE64. `create` makes one if there is none",
      isFromFile: true,
      maximumLength: 128,
      expectation: "whsec_ and Base64",
    }),
    to: wordsField({
      title: "To",
      summary: "A recipient of the mail",
      placeholder: "ADDRESS",
      mayBeSingle: true,
      pattern: MAIL_ADDRESS,
      maximumCount: notifierLimits.recipients,
      expectation: "an address such as team@example.com",
    }),
    from: textField({
      title: "From",
      summary: "The sender of the mail",
      placeholder: "ADDRESS",
      maximumLength: 254,
      pattern: MAIL_ADDRESS,
      expectation: "an address such as blixard@example.com",
    }),
    every: durationField({
      title: "Every",
      summary: "The time between two pings",
      otherwise: "1m",
      minimum: 10_000,
      maximum: 24 * 3_600_000,
    }),
    reach: choiceField({
      title: "Reach",
      summary:
        "Where the receiver may be. A private address needs the right private-ranges; a node, loopback or IPv6 also the right nodes",
      otherwise: "public",
      choices: reaches,
      default: undefined,
    }),
    consoleUrl: textField({
      title: "Console",
      summary: "The address at which the readers open the web console, for the links in messages",
      otherwise: `http://127.0.0.1:${CONSOLE_PORT}`,
      placeholder: "URL",
      maximumLength: 200,
      pattern: /^https?:\/\/[\w.-]+(?::\d{1,5})?(?:\/[\w./-]*)?$/,
      expectation: "an address such as http://127.0.0.1:8000",
    }),
  },
  required: ["url"],
  changeable: ["url", "format", "cluster", "onlyFailures", "signingKey", "to", "from", "every", "reach", "consoleUrl"],
  secretPurposes: { url: "notifier-url", signingKey: "webhook-key" },
  normalize(spec) {
    const format = formatOf(spec);
    checkUrl(spec.url, format);
    const unused = unusedFieldsOfNotifier(format);
    const given = notifierKind.fields.find((field) => unused.includes(field.name) && isSet(spec, field));
    if (given !== undefined)
      throw invalid(`spec.${given.name}`, `the format ${format} has no such setting`, "Leave it out, or reset it.");
    if (format === "webhook") checkSigningKey(spec);
    if (format === "mail" && (spec.to.length === 0 || spec.from === "")) {
      const field = spec.from === "" ? "spec.from" : "spec.to";
      throw invalid(field, "mail needs a sender and a recipient", "Give --from ADDRESS and --to ADDRESS.");
    }
    return spec;
  },
  // Another path can be another function of a private server.
  powers: ({ reach, url }) => powersOfReach(reach, url),
  validate({ metadata: { project, id } }, view) {
    const others = view.objects(notifierKind, { project }).filter(({ metadata }) => metadata.id !== id);
    if (view.objectById(notifierKind, id) !== undefined || others.toArray().length < notifierLimits.inProject) return;
    throw invalid("name", `a project has at most ${notifierLimits.inProject} notifiers`, "Delete another one first.");
  },
  assign: ({ spec }) => ({ format: formatOf(spec) }),
  status({ metadata }, view) {
    const status = view.notifierStatuses.get(metadata.id) ?? {};
    // The answer to a change has been stored without the address.
    if (view.objectById(notifierKind, metadata.id)?.spec.url !== "") return status;
    return { problem: `it has lost its address. Set it with \`blixard notifier update ${metadata.name} --url URL\`.` };
  },
  columns: [
    { title: "Format", text: ({ assigned }) => assigned?.format ?? "" },
    { title: "Reports", text: subjectText },
    { title: "Last sent", text: ({ status }) => minuteText(status?.lastSentTime) },
    { title: "Waiting", text: ({ status }) => (status?.waitingCount ? String(status.waitingCount) : "") },
  ],
  details: ({ status }) => [["Failing since", minuteText(status?.failingTime)]],
  warnings: ({ status }) => (status?.problem ? [`It cannot deliver: ${status.problem}`] : []),
  isFailing: ({ status }) => status?.failingTime !== undefined,
});

export function unusedFieldsOfNotifier(format: string): readonly string[] {
  return Object.entries(FORMATS_OF_FIELDS).flatMap(([name, formats]) => (formats.includes(format) ? [] : name));
}

function subjectText({ metadata, spec, assigned }: StoredNotifier): string {
  if (assigned?.format === "ping") return "that the cluster works";
  return `${spec.onlyFailures ? "failures" : "problems"} of ${spec.cluster ? "the cluster" : `project ${metadata.project}`}`;
}

function checkUrl(text: string, format: NotifierFormat): void {
  const url = URL.parse(text);
  const scheme = format === "mail" ? /^smtps?:$/ : /^https?:$/;
  if (url === null || !scheme.test(url.protocol) || !URL.canParse(`http://${url.host}`)) {
    const example = format === "mail" ? "smtp://USER:PASSWORD@HOST:PORT or smtps://…" : "https://HOST/PATH";
    throw invalid("spec.url", `this is not an address for the format ${format}`, `Write it like ${example}.`);
  }
  const hasRest = url.pathname.length > 1 || url.search !== "" || url.hash !== "";
  if (percentDecoded(`${url.username}:${url.password}`) === undefined || (format === "mail" && hasRest)) {
    const hint = "In a user or a password, write %25 for %, %2F for /, %3F for ? and %23 for #. Mail needs no path.";
    throw invalid("spec.url", "the address has a character that cannot be used there", hint);
  }
  if (format === "telegram" && !(url.pathname.endsWith("/sendMessage") && url.searchParams.get("chat_id"))) {
    const hint = "Write it like https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT.";
    throw invalid("spec.url", "the address does not name a bot and a chat", hint);
  }
  if (format === "ntfy" && !/\/[\w-]{1,64}$/.test(url.pathname))
    throw invalid("spec.url", "the address does not name a topic", "Write it like https://ntfy.sh/TOPIC.");
}

function checkSigningKey({ signingKey }: NotifierSpec): void {
  const { prefix, minimumBytes, maximumBytes } = SIGNING_KEY;
  const length = unlessThrown(() => atob(withoutKeyPrefix(signingKey)).length) ?? 0;
  if (length >= minimumBytes && length <= maximumBytes) return;
  throw invalid(
    "spec.signingKey",
    signingKey === ""
      ? "a webhook needs a signing key"
      : `the key is not ${minimumBytes} to ${maximumBytes} bytes in Base64`,
    `\`echo ${prefix}$(openssl rand -base64 32) > FILE\` makes one for --signing-key-file. Another service needs --format.`,
  );
}
