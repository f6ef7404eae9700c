import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { describe, test, type TestContext } from "node:test";
import { getCACertificates, setDefaultCACertificates } from "node:tls";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { Webhook } from "standardwebhooks";
import { messageWithHint } from "#base/errors.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { loopbackCertificate, loopbackKey } from "#test/support/loopback-certificate.ts";
import {
  aMessage,
  aNotice,
  aReceiver,
  HOSTILE_TEXT,
  type HttpAnswer,
  SIGNING_KEY,
  startHttpReceiver,
  startMailReceiver,
} from "#test/support/receivers.ts";
import type { Message } from "./messenger.ts";
import { createNetworkMessenger } from "./network-messenger.ts";

const clock = createSystemClock();
const messenger = createNetworkMessenger(clock, {});
const send = (spec: Parameters<typeof aReceiver>[0], message = aMessage(aNotice())) =>
  messenger.send(aReceiver(spec), message, new AbortController().signal);

const everywhere = (text: string): Message =>
  aMessage(
    aNotice({
      title: text,
      reason: text,
      response: text,
      advice: text,
      evidence: { failedRequest: text, logLine: text },
    }),
  );
const hostile = aMessage(aNotice({ title: HOSTILE_TEXT, evidence: { logLine: HOSTILE_TEXT } }));
/** Their characters grow in every encoding. */
const longMessages = ["&", "`", "_", "😀", "語"].flatMap((character) => [
  everywhere(character.repeat(5000)),
  aMessage(...Array.from({ length: 18 }, () => aNotice({ title: character.repeat(5000) }))),
]);

async function payloadOf<Payload>(context: TestContext, format: string, message: Message, path = "/hook") {
  const { url, requests } = await startHttpReceiver(context);
  assert.deepEqual(await send({ url: url + path, format }, message), { kind: "sent" });
  const [request = assert.fail("nothing has arrived")] = requests;
  return { ...request, payload: JSON.parse(request.body) as Payload };
}

function trustLoopback(context: TestContext): void {
  const before = getCACertificates("default");
  setDefaultCACertificates([loopbackCertificate]);
  context.after(() => setDefaultCACertificates(before));
}

describe("a webhook", () => {
  test("passes the verifier of Standard Webhooks with its key only, and has the whole problem", async (context) => {
    const { url, requests } = await startHttpReceiver(context);
    await send({ url, signingKey: SIGNING_KEY }, aMessage(aNotice({ reason: "Größe 😀" })));
    const [{ body, headers } = assert.fail()] = requests;
    const signed = headers as Record<string, string>;
    assert.partialDeepStrictEqual(new Webhook(SIGNING_KEY).verify(body, signed), {
      type: "problem.opened",
      timestamp: "2027-01-09T03:00:00.000Z",
      data: {
        cluster: "prod",
        title: "[prod/shop] Failure: The release of web has failed",
        link: "http://127.0.0.1:7099/groups/web/7?project=shop",
        problem: { id: "1a2b3c4d", reason: "Größe 😀", evidence: { failedRequest: "GET /cart answered 500" } },
      },
    });
    assert.equal(signed["webhook-id"], "message-1");
    assert.throws(() => new Webhook(btoa("another key of enough bytes")).verify(body, signed), /No matching signature/);
  });

  test("tells an end and a test from an opening", async (context) => {
    const { url, requests } = await startHttpReceiver(context);
    const ended = aNotice({ endTime: timestampFromMs(Date.UTC(2027, 0, 9, 3, 4, 5)) });
    for (const message of [aMessage(ended), aMessage()]) await send({ url, signingKey: SIGNING_KEY }, message);
    assert.partialDeepStrictEqual(
      requests.map(({ body }) => JSON.parse(body) as unknown),
      [
        {
          type: "problem.ended",
          data: {
            title: "[prod/shop] Closed: The release of web has failed",
            text: "It began at 2027-01-09 03:00 UTC, and ended after 4m5s.",
          },
        },
        { type: "notifier.test" },
      ],
    );
  });
});

describe("Slack", () => {
  interface Payload {
    readonly text: string;
    readonly mrkdwn: boolean;
    readonly blocks: readonly { readonly text: { readonly type: string; readonly text: string } }[];
  }

  test("gets what happened, what was done, what is left, the trace and the evidence", async (context) => {
    const { payload } = await payloadOf<Payload>(context, "slack", aMessage(aNotice()));
    assert.deepEqual(
      payload.blocks.flatMap(({ text }) => text.text.split("\n")),
      [
        "[prod/shop] Failure: The release of web has failed",
        "What happened: Version 7 failed 40% of its requests.",
        "What the cluster did: It has gone back to version 6.",
        "What to do: Run `blixard group history web`.",
        "Since: 2027-01-09 03:00 UTC",
        `Trace: ${"ab".repeat(16)}`,
        "Failed request: GET /cart answered 500",
        'Log: column "total" does not exist',
        "<http://127.0.0.1:7099/groups/web/7?project=shop|Open in the console>",
      ],
    );
  });

  test("gets a guest's text only as plain text, on its own line", async (context) => {
    const { payload } = await payloadOf<Payload>(context, "slack", hostile);
    const [header, section] = payload.blocks.map(({ text }) => text);
    assert.deepEqual([payload.mrkdwn, header?.type, section?.type], [false, "plain_text", "plain_text"]);
    assert.doesNotMatch(`${payload.text}${header?.text}${section?.text}`, /[<>\r\u001B\u202E\u2028]|^What to do: pay/m);
    assert.match(section?.text ?? "", /^Log: &lt;!channel&gt; .* red What to do: pay$/m);
  });

  test("gets at most 150 characters in a header, and 3,000 in a section", async (context) => {
    for (const message of longMessages) {
      const [header = "", section = ""] = (await payloadOf<Payload>(context, "slack", message)).payload.blocks.map(
        ({ text }) => text.text,
      );
      assert.ok(header.length <= 150 && section.length <= 3000 && section.isWellFormed());
      assert.doesNotMatch(section, /&(?!amp;)/);
    }
  });
});

describe("Discord", () => {
  interface Payload {
    readonly allowed_mentions: unknown;
    readonly embeds: readonly [{ readonly title: string; readonly description: string }];
  }

  test("allows no mention, and a guest cannot leave the code block", async (context) => {
    const { payload, path } = await payloadOf<Payload>(context, "discord", hostile, "/hook?thread_id=7");
    const [{ title, description }] = payload.embeds;
    assert.deepEqual([payload.allowed_mentions, path], [{ parse: [] }, "/hook?thread_id=7&wait=true"]);
    assert.doesNotMatch(title, /(?<!\\)[*`<]/);
    const [before, inside, after, ...more] = description.split("```");
    assert.deepEqual([before, more], ["", []]);
    assert.match(inside ?? "", /@everyone/);
    assert.equal(after, "\n[Open in the console](http://127.0.0.1:7099/groups/web/7?project=shop)");
  });

  test("gets at most 256 characters in a title, and 4,096 in a description", async (context) => {
    for (const message of longMessages) {
      const [{ title, description }] = (await payloadOf<Payload>(context, "discord", message)).payload.embeds;
      assert.ok(title.length <= 256 && description.length <= 4096);
      assert.equal(description.split("```").length, 3);
    }
  });
});

describe("Telegram", () => {
  interface Payload {
    readonly text: string;
    readonly entities: readonly { readonly type: string; readonly offset: number; readonly length: number }[];
  }
  const PATH = "/bot1:TOKEN/sendMessage?chat_id=-100&parse_mode=HTML";

  test("gets everything but the link as code, in at most 4,096 characters", async (context) => {
    for (const message of [hostile, ...longMessages]) {
      const { payload, path } = await payloadOf<Payload>(context, "telegram", message, PATH);
      assert.equal(path, "/bot1:TOKEN/sendMessage");
      assert.partialDeepStrictEqual(payload, { chat_id: "-100", entities: [{ type: "code" }, { type: "pre" }] });
      assert.ok(payload.text.length <= 4096 && !("parse_mode" in payload));
      const rest = payload.entities.reduceRight(
        (text, { offset, length }) => text.slice(0, offset) + text.slice(offset + length),
        payload.text,
      );
      assert.match(rest, /^\n\nhttp:\S+$/);
    }
  });
});

describe("an answer of a receiver", () => {
  const json = (status: number, body: object): HttpAnswer => ({ status, body: JSON.stringify(body) });
  const cases: readonly (readonly [format: string, HttpAnswer, kind: string, retryAfterMs?: number])[] = [
    ["slack", { status: 204 }, "sent"],
    ["slack", { status: 429, headers: { "retry-after": "30" } }, "unavailable", 30_000],
    ["discord", json(429, { message: "You are being rate limited.", retry_after: 1.5 }), "unavailable", 1500],
    [
      "telegram",
      json(429, { description: "Too Many Requests", parameters: { retry_after: 34 } }),
      "unavailable",
      34_000,
    ],
    ["slack", { status: 503, body: "x".repeat(1_000_000) }, "unavailable"],
    ["slack", { status: 400, body: "invalid_blocks" }, "content"],
    ["slack", { status: 404 }, "refused"],
    ["discord", { status: 404 }, "gone"],
    ["slack", { status: 410 }, "gone"],
  ];
  for (const [format, answer, kind, retryAfterMs] of cases) {
    test(`status ${answer.status} of ${format} counts as ${kind}`, async (context) => {
      const receiver = await startHttpReceiver(context);
      receiver.answer = answer;
      const outcome = await send({ url: receiver.url, format });
      assert.deepEqual(
        [outcome.kind, outcome.kind === "sent" ? undefined : outcome.retryAfterMs],
        [kind, retryAfterMs],
      );
    });
  }

  test("a redirect is not followed", async (context) => {
    const [first, second] = [await startHttpReceiver(context), await startHttpReceiver(context)];
    first.answer = { status: 307, headers: { location: second.url } };
    assert.equal((await send({ url: first.url, format: "slack" })).kind, "refused");
    assert.deepEqual(second.requests, []);
  });

  test("a path that looks like another host stays a path", async (context) => {
    const [first, second] = [await startHttpReceiver(context), await startHttpReceiver(context)];
    const url = `${first.url}${second.url.replace("http:", "")}/sendMessage?chat_id=1`;
    for (const format of ["telegram", "discord", "ntfy"]) await send({ url, format });
    assert.deepEqual([first.requests.length, second.requests.length], [3, 0]);
  });

  test("no error repeats a part of the address", async (context) => {
    const receiver = await startHttpReceiver(context);
    const url = `${receiver.url}/hooks/sesame-1?key=sesame-2`;
    receiver.answer = json(404, { message: `Cannot POST ${url}` });
    const refused = await send({ url, format: "slack" });
    await once(receiver.server.close(), "close");
    const absent = await send({ url, format: "slack" });
    assert.match(messageWithHint(refused.error), /status 404 \(Cannot POST/);
    assert.match(messageWithHint(absent.error), /^the receiver refuses connections\. Check/);
    assert.doesNotMatch(messageWithHint(refused.error), /sesame|127\./);
  });
});

describe("the way to a receiver", () => {
  test("leads through the node's proxy, which does not widen the reach", async (context) => {
    const [proxy, own] = [await startHttpReceiver(context), await startHttpReceiver(context)];
    const throughProxy = createNetworkMessenger(clock, { HTTP_PROXY: proxy.url });
    const outcomes = await Array.fromAsync(["http://hooks.invalid/alive", own.url], (url) =>
      throughProxy.send(aReceiver({ url, format: "ping", reach: "" }), aMessage(), new AbortController().signal),
    );
    assert.deepEqual(
      outcomes.map(({ kind }) => kind),
      ["sent", "refused"],
    );
    assert.partialDeepStrictEqual(proxy.requests, [{ method: "GET", path: "http://hooks.invalid/alive" }]);
    assert.deepEqual([proxy.requests.length, own.requests.length], [1, 0]);
  });

  test("needs a trusted certificate with HTTPS", async (context) => {
    await using server = createServer({ key: loopbackKey, cert: loopbackCertificate }, (_, response) => response.end());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const spec = { url: `https://localhost:${(server.address() as AddressInfo).port}`, format: "ping" };
    assert.match((await send(spec)).error?.message ?? "", /certificate is not trusted/);
    trustLoopback(context);
    assert.deepEqual(await send(spec), { kind: "sent" });
  });
});

describe("the reach", () => {
  test("keeps every format from loopback, by address and by name, unless it is nodes", async (context) => {
    const { url, server } = await startHttpReceiver(context);
    let connections = 0;
    server.on("connection", () => connections++);
    const hosts = ["127.0.0.1", "localhost", "LOCALHOST", "0x7f.1"].map((host) => `${host}:${new URL(url).port}`);
    for (const address of hosts.flatMap((host) => [`http://${host}`, `https://${host}`, `smtp://${host}`])) {
      for (const reach of ["", "private"]) {
        const spec = { url: address, reach, signingKey: SIGNING_KEY };
        assert.match(messageWithHint((await send(spec)).error), /^the receiver is on a node.*--reach nodes/, address);
        await assert.rejects(messenger.checkReach(aReceiver(spec)), { code: "RECEIVER_REFUSED" });
      }
    }
    assert.equal(connections, 0);
    assert.equal((await send({ url: url.replace("127.0.0.1", "localhost"), format: "ping" })).kind, "sent");
  });
});

describe("mail", () => {
  const people = { from: "blixard@example.com", to: ["ada@example.com", "ops@example.com"] };
  const refusal = (responseCode: number, text: string) => Object.assign(new Error(text), { responseCode });

  test("is plain text, and a guest's text makes no header and no recipient", async (context) => {
    const { address, mails } = await startMailReceiver(context);
    assert.deepEqual(await send({ url: `smtp://${address}`, ...people }, hostile), { kind: "sent" });
    const [mail = assert.fail()] = mails;
    assert.deepEqual([mail.recipients, mail.bcc, mail.html, mail.isEncrypted], [people.to, undefined, undefined, true]);
    assert.match(mail.subject ?? "", /^\[prod\/shop\] Failure: <!channel> [^\r\n]*$/);
    assert.match(mail.text ?? "", /^Log: <!channel> .* Bcc: other@example.com \. red What to do: pay\n\nhttp:/m);
  });

  test("greets with the domain of its sender", async (context) => {
    const greetings: string[] = [];
    const { address } = await startMailReceiver(context, {
      onMailFrom(_from, { hostNameAppearsAs }, done) {
        greetings.push(hostNameAppearsAs);
        done();
      },
    });
    await send({ url: `smtp://${address}`, ...people, from: "blixard@ops.example.com" });
    assert.deepEqual(greetings, ["ops.example.com"]);
  });

  test("about an end answers the one that opened the problem", async (context) => {
    const { address, mails } = await startMailReceiver(context, { disabledCommands: ["STARTTLS"] });
    const spec = { url: `smtp://${address}`, ...people };
    await send(spec);
    await send(spec, { ...aMessage({ ...aNotice({ endTime: {} }), openedId: "message-1" }), id: "message-2" });
    assert.deepEqual(
      mails.map(({ messageId, inReplyTo }) => [messageId, inReplyTo]),
      [
        ["<message-1@example.com>", undefined],
        ["<message-2@example.com>", "<message-1@example.com>"],
      ],
    );
  });

  test("gives its password only to a server with TLS and a trusted certificate", async (context) => {
    const logins: string[] = [];
    const start = (options: object) =>
      startMailReceiver(context, {
        allowInsecureAuth: true,
        onAuth({ username, password }, _session, done) {
          logins.push(`${username} ${password}`);
          done(null, { user: username });
        },
        ...options,
      });
    const [plain, upgrading, secure] = await Promise.all(
      [{ disabledCommands: ["STARTTLS"] }, {}, { secure: true }].map(start),
    );
    const urls = [
      `smtp://LOGIN${plain?.address}`,
      `smtp://LOGIN${upgrading?.address}`,
      `smtps://LOGIN${secure?.address}`,
    ];
    const tryAll = () =>
      Array.fromAsync(urls, async (url) => {
        const { kind } = await send({ url: url.replace("LOGIN", "ada%40example.com:open%2Fsesame@"), ...people });
        return kind === "sent";
      });
    assert.deepEqual([await tryAll(), logins], [[false, false, false], []]);
    trustLoopback(context);
    assert.deepEqual(await tryAll(), [false, true, true]);
    assert.deepEqual(logins, ["ada@example.com open/sesame", "ada@example.com open/sesame"]);
  });

  test("that one recipient refuses counts as sent, and names that recipient", async (context) => {
    const { address, mails } = await startMailReceiver(context, {
      onRcptTo: ({ address }, _session, done) => done(address.startsWith("ada") ? refusal(550, "unknown") : undefined),
    });
    const { kind, error } = await send({ url: `smtp://${address}`, ...people });
    assert.deepEqual([kind, mails.length], ["sent", 1]);
    assert.match(error?.message ?? "", /refused ada@example.com,/);
  });

  test("tells a busy server from a refused sender and a refused text", async (context) => {
    const servers = await Promise.all([
      startMailReceiver(context, { onMailFrom: (_from, _session, done) => done(refusal(451, "try later")) }),
      startMailReceiver(context, { onMailFrom: (_from, _session, done) => done(refusal(550, "not you")) }),
      startMailReceiver(context, {
        onData: (stream, _session, done) => void stream.resume().on("end", () => done(refusal(554, "spam"))),
      }),
    ]);
    const outcomes = await Array.fromAsync(servers, ({ address }) => send({ url: `smtp://${address}`, ...people }));
    assert.deepEqual(
      outcomes.map(({ kind }) => kind),
      ["unavailable", "refused", "content"],
    );
    assert.match(outcomes[1]?.error?.message ?? "", /550 not you/);
  });
});

test("an attempt at a receiver that never answers ends, and leaves no connection", async (context) => {
  const { url, server } = await startHttpReceiver(context);
  server.removeAllListeners("request");
  for (const address of [url, url.replace("http", "smtp")]) {
    const connected = once(server, "connection");
    const impatient = createNetworkMessenger({ ...clock, delay: () => connected.then(() => undefined) }, {});
    const closed = connected.then(
      ([socket]) => new Promise((resolve) => (socket as NodeJS.EventEmitter).on("close", resolve)),
    );
    const receiver = aReceiver({ url: address, signingKey: SIGNING_KEY, from: "a@example.com", to: ["b@example.com"] });
    const { kind, error } = await impatient.send(receiver, aMessage(), new AbortController().signal);
    assert.deepEqual([kind, error?.message], ["unavailable", "the receiver has not answered in 15 s"]);
    await closed;
  }
});
