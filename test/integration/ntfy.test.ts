/** Messages to a real ntfy server. It must be on the PATH: `micromamba create -n ntfy -c conda-forge ntfy`. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { succeeds } from "#base/waiting.ts";
import type { Message } from "#notifier/messenger.ts";
import { createNetworkMessenger } from "#notifier/network-messenger.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { freePort } from "#test/support/free-port.ts";
import { aMessage, aNotice, aReceiver, HOSTILE_TEXT } from "#test/support/receivers.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { waitFor } from "#test/support/wait-for.ts";

interface Published {
  readonly title: string;
  readonly message: string;
}

const messenger = createNetworkMessenger(createSystemClock(), {});
const send = (url: string, message: Message) =>
  messenger.send(aReceiver({ url, format: "ntfy" }), message, new AbortController().signal);

/** @param settings more lines of its configuration */
async function startNtfy(context: TestContext, settings = "") {
  const cwd = await createTestFolder("blixard-ntfy-");
  const address = `127.0.0.1:${await freePort()}`;
  await writeFile(join(cwd, "server.yml"), `listen-http: "${address}"\n${settings}`);
  const server = spawn("ntfy", ["serve", "--config", "server.yml"], { cwd, stdio: "ignore" });
  const closed = once(server, "close");
  context.after(async () => {
    server.kill("SIGKILL");
    await closed;
    await rm(cwd, { recursive: true });
  });
  await waitFor("ntfy to listen", () => succeeds(fetch(`http://${address}/v1/health`)));
  const env = { ...process.env, NTFY_PASSWORD: "open/sesame" };
  return {
    address,
    run: async (noun: string, ...words: readonly string[]) => {
      const { stdout, stderr } = await promisify(execFile)("ntfy", [noun, "--config", "server.yml", ...words], {
        cwd,
        env,
      });
      return stdout + stderr;
    },
    async published(): Promise<readonly Published[]> {
      const lines = await (await fetch(`http://${address}/alerts/json?poll=1`)).text();
      return lines
        .trim()
        .split("\n")
        .map((line) => JSON.parse(line) as Published);
    },
  };
}

test("a message keeps its title, priority and link, and a guest's text stays text of any length", async (context) => {
  const ntfy = await startNtfy(context);
  const long = "語".repeat(5000);
  const messages = [
    aNotice({ title: "Größe 😀", evidence: { logLine: HOSTILE_TEXT } }),
    aNotice({ title: long, reason: long, response: long, advice: long }),
  ];
  for (const notice of messages)
    assert.deepEqual(await send(`http://${ntfy.address}/alerts`, aMessage(notice)), { kind: "sent" });
  const published = await ntfy.published();
  assert.partialDeepStrictEqual(published[0], {
    title: "[prod/shop] Failure: Größe 😀",
    priority: 4,
    click: "http://127.0.0.1:7099/groups/web/7?project=shop",
  });
  assert.match(published[0]?.message ?? "", /^What happened: Version 7.*\nLog: <!channel> [^\n]*pay$/s);
  assert.match(published[1]?.message ?? "", /^What happened: 語+…\nWhat the cluster did: 語+…$/);
  for (const each of published) assert.ok(!("attachment" in each) && !("content_type" in each));
});

test("a protected topic takes a password or a token from the address", async (context) => {
  const ntfy = await startNtfy(context, "auth-file: users.db\nauth-default-access: deny-all\n");
  await ntfy.run("user", "add", "--role=admin", "ada");
  const [token] = /tk_\w+/.exec(await ntfy.run("token", "add", "ada")) ?? assert.fail("no token");
  const outcomes = await Array.fromAsync(["", "ada:wrong@", "ada:open%2Fsesame@", `:${token}@`], (login) =>
    send(`http://${login}${ntfy.address}/alerts`, aMessage()),
  );
  assert.deepEqual(
    outcomes.map(({ kind }) => kind),
    ["refused", "refused", "sent", "sent"],
  );
  assert.equal(outcomes[0]?.error?.message, "the receiver has answered with status 403 (forbidden)");
});

test("a message beyond the daily limit is tried again later", async (context) => {
  const ntfy = await startNtfy(context, "visitor-message-daily-limit: 1\n");
  const url = `http://${ntfy.address}/alerts`;
  assert.equal((await send(url, aMessage())).kind, "sent");
  const { kind, error } = await send(url, aMessage());
  assert.equal(kind, "unavailable");
  assert.match(error?.message ?? "", /status 429 \(limit reached: daily message quota/);
});
