/** Real guests print a password from `.env`. It reaches no log, problem, message or backend. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { hasRoot } from "#test/support/capability.ts";
import { startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { publishShell } from "#test/support/published-images.ts";
import { startHttpReceiver } from "#test/support/receivers.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const VARIABLES = "DB_PASSWORD=tulip-Tree7\nAPI_TOKEN=rosebush\nCACHE_PASSWORD=redis\nMODE=production\n";
const ANY_CREDENTIAL = /tulip|rosebush|:redis@/;

const WEB = `name: shop
x-service: &service
  image: \${IMAGE}
  network_mode: none
  x-blixard: { memory: 128MiB }
services:
  web:
    <<: *service
    command: [sh, -c, 'echo "$$0 for $$CACHE in $$MODE"; exec sleep 1000000', "\${API_TOKEN}"]
    environment: { CACHE: "redis://:\${CACHE_PASSWORD}@redis", MODE: "\${MODE}" }
`;
const WITH_MIGRATION = `${WEB}    depends_on:
      migrate: { condition: service_completed_successfully }
  migrate:
    <<: *service
    command: [sh, -c, 'echo "Error: cannot reach $$URL in $$MODE"; exit 1']
    environment: { URL: "postgres://app:\${DB_PASSWORD}@db/app", MODE: "\${MODE}" }
`;

const SEND_SPAN = `now=$(date +%s)000000000
wget -qO- --header Content-Type:application/json --post-data '{"resourceSpans":[{"scopeSpans":[{"scope":{"name":"test"},
  "spans":[{"kind":1,"name":"rosebush at '$CACHE'","traceId":"${"1".repeat(32)}","spanId":"${"1".repeat(16)}",
  "startTimeUnixNano":"'$now'","endTimeUnixNano":"'$now'"}]}]}]}' http://127.0.0.1:4318/v1/traces`;

test("credentials from .env are hidden in logs, telemetry, the output of apply, problems and messages", async (context) => {
  if (!hasRoot(context)) return;
  await using backend = await startOtlpReceiver();
  await using registry = await startRegistryDouble();
  await using node = await TestNode.start({ environment: { OTEL_EXPORTER_OTLP_ENDPOINT: backend.grpcEndpoint } });
  const chat = await startHttpReceiver(context);
  const shown: string[] = [];
  async function run(command: string, ...words: readonly string[]) {
    const { exitCode, stdout, stderr } = await node.cli([...command.split(" "), ...words], { timeoutMs: 300_000 });
    shown.push(stdout + stderr);
    return { exitCode, text: stdout + stderr };
  }
  async function apply(text: string) {
    await writeFile(join(node.directory, "compose.yaml"), text);
    return run("apply --wait -f", join(node.directory, "compose.yaml"));
  }
  await writeFile(join(node.directory, ".env"), `${VARIABLES}IMAGE=${await publishShell(registry, "1")}\n`);
  assert.partialDeepStrictEqual(await run("notifier create ops --format slack --reach nodes", chat.url), {
    exitCode: 0,
  });

  assert.partialDeepStrictEqual(await apply(WEB), { exitCode: 0 });
  const line = "******** for redis://:*****@redis in production";
  await waitFor("the line of web", async () => (await run("logs shop-web")).text.includes(line));

  // The next daemon knows them too.
  await node.endDaemon("SIGKILL");
  await node.startDaemon();
  const [member = ""] = /shop-web-\S+/.exec((await run("vm list")).text) ?? [];
  await waitFor("a span", async () => (await run(`vm exec ${member} -- sh -c`, SEND_SPAN)).exitCode === 0);
  const exported = (): string => inspect([backend.spans, backend.logs], { depth: null, maxArrayLength: null });
  await backend.waitFor(() => exported().includes("******** at redis://:*****@redis"));

  const error = /cannot reach postgres:\/\/app:\*{11}@db\/app in production/;
  assert.match((await apply(WITH_MIGRATION)).text, error);
  await waitFor("the problem", async () => (await run("problems")).text.includes("cannot reach"));
  assert.match(shown.at(-1) ?? "", error);
  const messages = (): string => chat.requests.map(({ body }) => body).join("\n");
  await waitFor("the message", () => messages().includes("cannot reach"), 180_000);
  await run("apply history");
  assert.doesNotMatch([...shown, messages(), exported(), node.output].join("\n"), ANY_CREDENTIAL);
});
