/** Real guests get their secrets and print them. Afterwards, the values are nowhere on the node. */
import assert from "node:assert/strict";
import { hash, randomBytes } from "node:crypto";
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { hasRoot } from "#test/support/capability.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { findTexts } from "#test/support/find-secrets.ts";
import { startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const newValue = (): string => randomBytes(12).toString("hex");
const HIDDEN = "*".repeat(24);

/** It leaves a child that holds a port, and prints what it has found at its start. */
const PROGRAM = `trap exit QUIT; httpd -p 8080 || exit 1
echo "password: $PASSWORD."
echo "url: $URL, with $(echo "$URL" | cut -d : -f 3 | cut -d @ -f 1)."
echo "sum: $({ printf %s "$PASSWORD$GREETING"; cat /outside/app/key; } | md5sum)"
while :; do sleep 1; done`;

const SEND_TELEMETRY = `now=$(date +%s)000000000
send() { wget -qO- --header Content-Type:application/json --post-data "$2" http://127.0.0.1:4318/v1/$1; }
send logs '{"resourceLogs":[{"scopeLogs":[{"scope":{"name":"test"},"logRecords":[{"timeUnixNano":"'$now'",
  "observedTimeUnixNano":"'$now'","severityNumber":9,"severityText":"INFO","body":{"stringValue":"refused '$PASSWORD'"}}]}]}]}'
send traces '{"resourceSpans":[{"scopeSpans":[{"scope":{"name":"test"},"spans":[{"kind":1,
  "name":"login '$PASSWORD'","traceId":"${"1".repeat(32)}",
  "spanId":"${"1".repeat(16)}","startTimeUnixNano":"'$now'","endTimeUnixNano":"'$now'"}]}]}]}'`;

test("the program of a container image starts with its secrets, also from a template, and the node keeps none", async (context) => {
  if (!hasRoot(context)) return;
  await using backend = await startOtlpReceiver();
  await using node = await TestNode.start({ environment: { OTEL_EXPORTER_OTLP_ENDPOINT: backend.grpcEndpoint } });
  async function run(command: string, ...words: readonly string[]): Promise<string> {
    const result = await node.cli([...command.split(" "), ...words], { timeoutMs: 300_000 });
    assert.equal(result.exitCode, 0, result.stderr);
    return result.stdout;
  }
  async function store(command: string, value: string | Buffer): Promise<void> {
    const path = join(node.directory, "value");
    await writeFile(path, value);
    await run(`secret ${command} --from-file`, path);
    await rm(path);
  }
  const [first, second, inKey, inUrl] = [newValue(), newValue(), newValue(), newValue()];
  const greeting = `-n it's "$HOME" \`id\` %s \\n\n\tgrüße\n`;
  const key = Buffer.concat([Buffer.from(inKey), randomBytes(64 * 1024 - inKey.length)]);
  const sumWith = (password: string): string => hash("md5", Buffer.concat([Buffer.from(password + greeting), key]));
  await store("create password", first);
  await store("create greeting", greeting);
  await store("create key", key);
  await store("create db", inUrl);
  await writeContainerImage(node.directory, ["-c", PROGRAM]);
  await run("image import app", join(node.directory, "layers"));
  // In the image, /outside is an absolute link, and GREETING has a value.
  const secrets = "--secret PASSWORD=password --secret GREETING=greeting --secret /outside/app/key=key";
  const expectInLog = (vm: string, text: string) =>
    waitFor(`"${text}" in the log`, async () => (await run(`vm logs ${vm}`)).includes(text));

  const url = "--env URL=db://app:${secret:db}@db/${secret:password}";
  await run(`vm create app --image app ${secrets} ${url} --wait --ready-command`, '[ -n "$PASSWORD" ]');
  await expectInLog("app", sumWith(first));
  await expectInLog("app", `password: ${HIDDEN}.`);
  await expectInLog("app", `with ${HIDDEN}.`);
  assert.match((await node.cli(["secret", "delete", "db"])).stderr, /VM app/i);
  const questions = 'stat -c "%u %a" /etc/app/key; stat -f -c %T /etc/app/key; printf %s "$GREETING"';
  assert.equal(await run("vm exec app -- sh -c", questions), `1000 600\ntmpfs\n${greeting}`);

  // The next daemon masks telemetry too.
  await node.endDaemon("SIGKILL");
  await node.startDaemon();
  await waitFor(
    "the guest is adopted",
    async () => (await node.cli(["vm", "exec", "app", "--", "sh", "-c", ":"])).exitCode === 0,
  );
  await run("vm exec app -- sh -c", SEND_TELEMETRY);
  const exported = (): string => inspect([backend.spans, backend.logs], { depth: null, maxArrayLength: null });
  await backend.waitFor(() => exported().includes(`login ${HIDDEN}`) && exported().includes(`refused ${HIDDEN}`));

  await store("update password", second);
  await run("vm restart app --wait");
  await expectInLog("app", sumWith(second));
  // The guardian records the last bytes of the agent's channel with the exit.
  assert.equal(await run("vm exec app -- sh -c", "echo $PASSWORD $URL"), `${second} db://app:${inUrl}@db/${second}\n`);
  await run("vm stop app --wait");

  await run("template create warm --image app");
  await run(`vm create clone --template warm ${secrets} --wait --renew-command`, 'echo "renewed with $PASSWORD"');
  await expectInLog("clone", sumWith(second));
  await expectInLog("clone", `renewed with ${HIDDEN}`);
  await run("vm create reader --template warm --secret /run/secrets/password=password --wait");
  assert.equal(await run("vm exec reader -- sh -c", "cat /run/secrets/password"), second);
  assert.doesNotMatch(await run("vm logs reader"), /starts again/);

  const places = [node.directory, await node.runDirectory()];
  assert.notDeepEqual(await findTexts([sumWith(second)], places), [], "the search finds what a guest has printed");
  const values = [first, second, inKey, inUrl].flatMap((value) => [value, btoa(value)]);
  assert.deepEqual(await findTexts(values, places), []);
  for (const value of values) assert.ok(!`${exported()}${node.output}`.includes(value));
});
