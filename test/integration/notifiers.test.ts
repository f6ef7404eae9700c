/** The commands of notifiers, their secrets and their rights. The simulator's scenarios show what is sent, and when. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { Webhook } from "standardwebhooks";
import { runCli } from "#cli/run-cli.ts";
import { notifierLimits } from "#model/notifier.ts";
import { createNetworkMessenger } from "#notifier/network-messenger.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { type ProjectScene, startProjects } from "#test/support/project-scene.ts";
import { startHttpReceiver, startMailReceiver } from "#test/support/receivers.ts";

const withNetwork = (context: TestContext) =>
  startProjects(context, { messenger: createNetworkMessenger(createSystemClock(), {}) });

/** Resolves with a command that changes the address. */
async function storeAddress({ api, owner }: ProjectScene, secret: string, url: string): Promise<string> {
  const path = join(api.directory, "address");
  await writeFile(path, `${url}\n`);
  await owner.run(`secret create ${secret} --purpose notifier-url --from-file ${path}`);
  await writeFile(path, `${url}/other\n`);
  return `secret update ${secret} --from-file ${path}`;
}

test("a new webhook gets a key that is shown once, and signs its test with it", async (context) => {
  const { api, owner } = await withNetwork(context);
  const { url, requests } = await startHttpReceiver(context);
  const io = new FakeCliIo({ environment: { BLIXARD_ENDPOINT: `unix:${api.addresses.unix}` } });
  assert.equal(await runCli(["notifier", "create", "ops", `${url}/sesame`, "--reach", "nodes"], io), 0, io.errors);
  const [key] = /whsec_\S+/.exec(io.errors) ?? assert.fail(io.errors);
  assert.match(io.errors, /reports only project default\. With --cluster/);

  assert.equal(await owner.run("notifier test ops"), "the receiver has accepted a test from node-1\n");
  const [{ body, headers } = assert.fail()] = requests;
  const verified = new Webhook(key).verify(body, headers as Record<string, string>);
  assert.partialDeepStrictEqual(verified, { type: "notifier.test", data: { notifier: { name: "ops" } } });
  for (const command of [
    "notifier get ops",
    "notifier get ops -o json",
    "notifier list -o yaml",
    "explain notifier ops",
  ])
    assert.doesNotMatch(await owner.run(command), /sesame|whsec_/, command);
});

test("a test says why the receiver does not take it, and tests cannot flood it", async (context) => {
  const { owner } = await withNetwork(context);
  const receiver = await startHttpReceiver(context);
  receiver.answer = { status: 403, body: "invalid_token" };
  await owner.run(`notifier create ops ${receiver.url} --format slack --reach nodes`);
  assert.match(await owner.fail("notifier test ops"), /status 403 \(invalid_token\).*Check the notifier's address/s);
  const errors = await Promise.all(Array.from({ length: 40 }, () => owner.fail("notifier test ops")));
  assert.ok(errors.some((text) => text.includes("too many test messages")));
});

test("a file declares mail with its address in a secret", async (context) => {
  const scene = await withNetwork(context);
  const { api, owner } = scene;
  const { address, mails } = await startMailReceiver(context);
  await storeAddress(scene, "mail", `smtp://${address}`);
  const path = join(api.directory, "notifiers.toml");
  const lines = ['name = "team"', 'url = "${secret:mail}"', 'from = "blixard@example.com"', 'to = "team@example.com"'];
  await writeFile(path, `[[notifier]]\n${lines.join("\n")}\nreach = "nodes"\n`);
  await owner.run(`apply -f ${path}`);
  await owner.run("notifier test team");
  assert.partialDeepStrictEqual(mails, [{ recipients: ["team@example.com"] }]);
  assert.match(await owner.run("notifier get team"), /^URL +\$\{secret:mail\}\nFormat +mail$/m);
});

test("an address beyond the reach is refused at once, and a wider reach needs its rights", async (context) => {
  const scene = await withNetwork(context);
  const { url, requests } = await startHttpReceiver(context);
  const eve = await scene.logIn("eve", "--role admin --project default");
  assert.match(await scene.owner.fail(`notifier create ops ${url}`), /the receiver is on a node.*--reach nodes/s);
  assert.match(await eve.fail(`notifier create ops ${url} --reach nodes`), /needs the right private-ranges/);

  const redirect = await storeAddress(scene, "hook", url);
  await scene.owner.run("notifier create ops --url-secret hook --format slack --reach nodes");
  assert.match(await eve.fail(`notifier update ops --url ${url}/other`), /needs the right private-ranges/);
  assert.match(await eve.fail(redirect), /may not change secret hook, which notifier ops uses/);
  await eve.run("notifier update ops --only-failures");
  assert.deepEqual(requests, []);
});

test("only an admin of the cluster can make, redirect, mute or delete a notifier of the cluster", async (context) => {
  const scene = await startProjects(context);
  const eve = await scene.logIn("eve", "--role admin --project default --allow nodes");
  const address = "https://chat.example.com/hook";
  const redirect = await storeAddress(scene, "hook", address);
  await scene.owner.run("notifier create all --url-secret hook --format slack --cluster");
  await eve.run(`notifier create own ${address} --format slack`);
  const path = join(scene.api.directory, "notifiers.toml");
  await writeFile(path, `[[notifier]]\nname = "new"\nurl = "${address}"\nformat = "slack"\ncluster = true\n`);
  for (const command of [
    `notifier create new ${address} --format slack --cluster`,
    `apply -f ${path}`,
    "notifier update own --cluster",
    `notifier update all --url ${address}/other`,
    "notifier update all --reset cluster",
    "notifier update all --only-failures",
    "notifier delete all",
    redirect,
  ])
    assert.match(await eve.fail(command), /Ask an admin of the cluster/, command);
});

test("the format follows from the address, and a mistake is explained without repeating it", async (context) => {
  const { owner } = await startProjects(context);
  const formats = {
    slack: "https://hooks.slack.com/services/T0/B0/sesame",
    discord: "https://discord.com/api/webhooks/1/sesame",
    telegram: "https://api.telegram.org/bot1:sesame/sendMessage?chat_id=1",
    ntfy: "https://ntfy.sh/sesame",
    ping: "https://hc-ping.com/sesame",
    webhook: "https://hooks.slack.com.example.com/sesame",
  };
  for (const [format, url] of Object.entries(formats)) {
    await owner.run(`notifier create ${format} ${url}`);
    assert.match(await owner.run(`notifier get ${format}`), new RegExp(`^Format +${format}$`, "m"));
  }
  const mistakes = {
    sesame: /not an address for the format webhook/,
    "file:///sesame": /not an address/,
    "https://api.telegram.org/bot1:sesame": /does not name a bot and a chat/,
    "https://ntfy.sh/ --format ntfy": /does not name a topic/,
    "smtp://ada:sesame@mail.example.com": /mail needs a sender and a recipient/,
    "smtp://ada:sesame%@mail.example.com": /write %25 for %/,
    "smtp://mail.example.com --from a@example.com --to b@example.com,c@example.com": /--to|spec\.to/,
    [`${formats.slack} --to ops@example.com`]: /the format slack has no such setting/,
  };
  for (const [words, expected] of Object.entries(mistakes)) {
    const error = await owner.fail(`notifier create wrong ${words}`);
    assert.match(error, expected);
    assert.doesNotMatch(error, /sesame/);
  }
  assert.match(await owner.fail("notifier create wrong"), /URL is required/);
  for (let count = Object.keys(formats).length; count < notifierLimits.inProject; count++)
    await owner.run(`notifier create more-${count} ${formats.slack}`);
  assert.match(await owner.fail(`notifier create last ${formats.slack}`), /at most 16 notifiers/);
});
