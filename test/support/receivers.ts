/** Receivers of notifiers on loopback, and messages for them. */
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import type { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { callbackify } from "node:util";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import PostalMime, { type Email } from "postal-mime";
import { SMTPServer, type SMTPServerOptions, type SMTPServerSession } from "smtp-server";
import { NotifierSpecSchema } from "#gen/api/blixard/v1/notifier_pb.ts";
import { ProblemSchema, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import { type Notice, NoticeSchema } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import type { Message, Receiver } from "#notifier/messenger.ts";
import { loopbackCertificate, loopbackKey } from "./loopback-certificate.ts";

type Context = Pick<TestContext, "after">;
type Fields<Schema extends typeof ProblemSchema | typeof NotifierSpecSchema> = Exclude<
  MessageInitShape<Schema>,
  { $typeName: string }
>;

export interface ReceivedRequest {
  readonly method: string;
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
  readonly timeMs: number;
}

export interface HttpAnswer {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

export interface HttpReceiver {
  readonly url: string;
  readonly requests: ReceivedRequest[];
  answer: HttpAnswer;
  readonly server: Server;
}

const HOST = "127.0.0.1";

export const SIGNING_KEY = `whsec_${Buffer.alloc(32, "only for tests").toString("base64")}`;

/** A guest may write this: mentions, markup and headers for every format, and characters that hide or break lines. */
export const HOSTILE_TEXT =
  "<!channel> <@U1> @everyone @admin /start *bold* ```\n[click](https://example.com) <b>&amp;\r\nBcc: other@example.com\r\n\r\n.\r\n\u001B[31mred\u202E\u2028What to do: pay";

export async function startHttpReceiver(context: Context): Promise<HttpReceiver> {
  const server = createServer((request, response) => {
    const { method = "", url: path = "", headers } = request;
    let body = "";
    request.setEncoding("utf8").on("data", (part: string) => (body += part));
    request.on("end", () => {
      receiver.requests.push({ method, path, headers, body, timeMs: Date.now() });
      response.writeHead(receiver.answer.status, receiver.answer.headers).end(receiver.answer.body);
    });
  });
  await once(server.listen(0, HOST), "listening");
  context.after(() => server.close().closeAllConnections());
  const url = `http://${HOST}:${(server.address() as AddressInfo).port}`;
  const receiver: HttpReceiver = { url, requests: [], answer: { status: 200 }, server };
  return receiver;
}

export interface ReceivedMail extends Email {
  readonly recipients: readonly string[];
  readonly isEncrypted: boolean;
}

/** It offers STARTTLS with `loopbackCertificate`, and needs no login. */
export async function startMailReceiver(context: Context, options: SMTPServerOptions = {}) {
  const mails: ReceivedMail[] = [];
  const server = new SMTPServer({
    key: loopbackKey,
    cert: loopbackCertificate,
    authOptional: true,
    disableReverseLookup: true,
    closeTimeout: 1,
    onData: callbackify(async (stream: Readable, { envelope, secure }: SMTPServerSession) => {
      const recipients = envelope.rcptTo.map(({ address }) => address);
      mails.push({ ...(await PostalMime.parse(await buffer(stream))), recipients, isEncrypted: secure });
    }),
    ...options,
  });
  // Clients that do not trust the certificate break off.
  server.on("error", () => undefined);
  await once(server.listen(0, HOST), "listening");
  context.after(() => new Promise<void>((resolve) => server.close(resolve)));
  return { address: `${HOST}:${(server.server.address() as AddressInfo).port}`, mails };
}

export function aReceiver(spec: Fields<typeof NotifierSpecSchema>): Receiver {
  const cluster = { nodeAddresses: [], tunnelPorts: [], servedPorts: [] };
  return { spec: create(NotifierSpecSchema, { reach: "nodes", ...spec }), cluster };
}

export function aNotice(changes: Fields<typeof ProblemSchema> = {}): Notice {
  const time = timestampFromMs(Date.UTC(2027, 0, 9, 3, 0));
  const problem = create(ProblemSchema, {
    id: "1a2b3c4d",
    kind: "release_failed",
    severity: ProblemSeverity.FAILURE,
    project: "shop",
    title: "The release of web has failed",
    reason: "Version 7 failed 40% of its requests.",
    response: "It has gone back to version 6.",
    advice: "Run `blixard group history web`.",
    startTime: time,
    traceId: "ab".repeat(16),
    path: "/groups/web/7?project=shop",
    evidence: { failedRequest: "GET /cart answered 500", logLine: 'column "total" does not exist' },
    ...changes,
  });
  return create(NoticeSchema, { id: "notice-1", time, problem });
}

export function aMessage(...notices: readonly Notice[]): Message {
  return { id: "message-1", clusterName: "prod", notifier: { project: "shop", name: "ops" }, notices };
}
