/** `blixard node report` on a real node with a real guest: what the archive has, and that it has no secret. */
import assert from "node:assert/strict";
import { createPrivateKey, hash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { appendFile, glob, readFile, rm, stat, symlink, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { allKinds } from "#kinds/all-kinds.ts";
import { hasRoot } from "#test/support/capability.ts";
import { writeContainerImage } from "#test/support/container-image.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { findTexts } from "#test/support/find-secrets.ts";
import { writeReport } from "#test/support/node-report.ts";
import { startS3Double } from "#test/support/s3-double.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";

const TRACE_ID = "1".repeat(32);

/** The value as it is, as hexadecimal, as a digest, and in base64 at each of the three offsets that it can have. */
function encodingsOf(value: string | Buffer): readonly string[] {
  const bytes = Buffer.from(value);
  const shifted = [0, 1, 2].map((offset) =>
    bytes.subarray(offset, offset + Math.floor((bytes.length - offset) / 3) * 3),
  );
  const inBase64 = shifted.flatMap((each) => [each.toString("base64"), each.toString("base64url")]);
  return [...(typeof value === "string" ? [value] : []), bytes.toString("hex"), hash("sha256", bytes), ...inBase64];
}

/** It refuses every export, and repeats the request's headers in its answer. Other paths have a disk. */
async function startWebServer(context: TestContext): Promise<string> {
  const server = createServer(({ method, headers }, response) => {
    if (method === "GET") response.end(Buffer.alloc(2 ** 20));
    else response.writeHead(401).end(JSON.stringify(headers));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close().closeAllConnections());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("the report has what a maintainer needs and no secret, also when the daemon has stopped", async (context) => {
  if (!hasRoot(context)) return;
  const secrets = new Map<string, string | Buffer>();
  /** Each value is new, so a finding says where it has come from. */
  const plant = (what: string): string => secrets.getOrInsert(what, `pw${randomBytes(20).toString("hex")}`).toString();
  const [web, bucket] = [await startWebServer(context), await startS3Double(context)];
  await using node = await TestNode.start({
    environment: { SCRAPE_TOKEN: plant("token of the metrics page") },
    toml: `
[node]
id = "node-1"
bind = "127.0.0.1:0"
[observability.logging]
level = "debug"
[observability.tracing]
otlp_endpoint = "http://${web}"
protocol = "http/protobuf"
headers = { x-api-key = "${plant("OTLP header of the node")}" }
basic_auth = { username = "me", password = "${plant("OTLP password")}" }
[observability.metrics.http_server]
bind = "127.0.0.1:0"
bearer_token = "\${env:SCRAPE_TOKEN}"`,
  });
  node.watch.expectError(/401/);
  async function run(line: string, ...words: readonly string[]): Promise<string> {
    // This is faster, but adds an option at the end.
    if (!words.includes("--")) return JSON.stringify(await node.json([...line.split(" "), ...words]));
    const { exitCode, stdout, stderr } = await node.cli([...line.split(" "), ...words]);
    assert.equal(exitCode, 0, `${line}: ${stderr}`);
    return stdout;
  }
  async function fileWith(content: string): Promise<string> {
    const path = join(node.directory, randomBytes(4).toString("hex"));
    await writeFile(path, content);
    return path;
  }
  const plantFile = (what: string): Promise<string> => fileWith(plant(what));

  await run(`secret create password --from-file ${await plantFile("older value of a secret")}`);
  await run(`secret update password --from-file ${await plantFile("value of a secret")}`);
  await run(
    `project create shop --otlp-endpoint https://otlp.example --otlp-header key=${plant("OTLP header of a project")}`,
  );
  await run(
    `backup target create offsite s3://bucket/b --s3-endpoint ${bucket.endpoint} --reach nodes`,
    ...["--key-file", await plantFile("backup key"), "--access-key-id", plant("S3 key ID")],
    ...["--secret-access-key-file", await plantFile("S3 key"), "--session-token-file", await plantFile("S3 token")],
  );
  const { chainPem, keyPem } = await makeCertificate({ names: ["shop.example"] });
  await run(`certificate create shop --chain-file ${await fileWith(chainPem)} --key-file ${await fileWith(keyPem)}`);
  await run(
    `image import disk http://me:${plant("password in a URL")}@${web}/disk.raw?signature=${plant("signed URL")}`,
  );
  await importDemoImage(node);
  await writeContainerImage(node.directory);
  await run(`image import app ${join(node.directory, "layers")} --cmdline key=${plant("kernel argument of an image")}`);
  await run("network create lan");
  await run(
    `service create web --network lan --select app=web --port 80 --check http:/up?key=${plant("check of a service")}`,
  );
  const program = [
    "--env",
    `PASSWORD=${plant("variable")}`,
    "--entrypoint",
    plant("entrypoint"),
    "--",
    plant("command"),
  ];
  await run("job create nightly --image app --on-demand", ...program);
  await run("group create workers --image app --count 0", ...program);
  await run(`group update workers --env PASSWORD=${plant("changed variable")}`);
  await run(
    `vm create idle --image app --stopped --live-port 80 --live-path /up?key=${plant("live path")}`,
    ...program,
  );
  await run(`vm create cloud --image disk --stopped --user-data ${await fileWith(`#!/bin/sh\n${plant("user data")}`)}`);
  const declared = `[[vm]]\nname = "applied"\nimage = "app"\nstopped = true\nenvironment = ["A=${plant("variable in a file")}"]`;
  await writeFile(join(node.directory, "objects.toml"), declared);
  await run(`apply -f ${join(node.directory, "objects.toml")}`);
  await run(
    `vm create web --image demo --memory 96MiB --secret /run/key=password --cmdline key=${plant("kernel argument")} --wait`,
    ...["--ready-command", `: ${plant("ready command")}`, "--live-command", `: ${plant("live command")}`],
  );
  await run(`vm update web --live-command`, `: ${plant("pending command")}`);
  const span = `{"traceId":"${TRACE_ID}","spanId":"${"1".repeat(16)}","name":"${plant("name of a guest's span")}",
    "startTimeUnixNano":"${Date.now()}000000","endTimeUnixNano":"${Date.now()}000000",
    "attributes":[{"key":"db.query.text","value":{"stringValue":"${plant("attribute of a guest's span")}"}}]}`;
  const inGuest = `echo ${plant("output of a guest")} >/dev/console
    wget -qO- --header Content-Type:application/json --post-data "$1" http://127.0.0.1:4318/v1/traces`;
  // The guest's span joins the trace of this command, which the report has.
  const sent = await node.cli(
    ["vm", "exec", "web", "--", "sh", "-c", inGuest, "sh", `{"resourceSpans":[{"scopeSpans":[{"spans":[${span}]}]}]}`],
    {
      environment: { TRACEPARENT: `00-${TRACE_ID}-${"2".repeat(16)}-01`, BAGGAGE: `key=${plant("baggage")}` },
    },
  );
  assert.equal(sent.exitCode, 0, sent.stderr);
  await waitFor("the guest's span", async () =>
    (await run(`vm trace --id ${TRACE_ID}`)).includes(plant("name of a guest's span")),
  );
  assert.notEqual((await node.cli(["vm", "exec", "web", "--", `mysql -p${plant("program in one word")}`])).exitCode, 0);

  secrets.set("token of a login", /\.([^."@]+)@/.exec(await run("cluster token create --role admin"))?.[1] ?? "");
  secrets.set("token of the API", (await readFile(join(node.dataDirectory, "api-token"), "utf8")).trim());
  const clusterKey = await readFile(join(node.dataDirectory, "trust/cluster.key"), "utf8");
  secrets.set("key of the cluster", Buffer.from(/([\w-]{43}) # /.exec(clusterKey)?.[1] ?? "", "base64url"));
  const keys = [keyPem];
  for await (const path of glob(`${node.dataDirectory}/trust/**/*.{key,pem}`))
    keys.push(...((await readFile(path, "utf8")).match(/-----BEGIN PRIVATE KEY[^]+?END PRIVATE KEY-----/g) ?? []));
  assert.ok(keys.length >= 3, "the node has its own key, and that of the authority");
  for (const [index, key] of keys.entries()) {
    const privatePart = Buffer.from(createPrivateKey(key).export({ format: "jwk" }).d ?? "", "base64url");
    // In PEM, a line ends before these bytes.
    secrets.set(`private key ${index}`, privatePart.subarray(-18));
  }

  for (const [what, value] of secrets) assert.ok(value.length >= 18, what);
  /** Processes of the node have some of the values by design, so only files count. */
  const filesWith = async (values: readonly (string | Buffer)[], directory: string) =>
    (await findTexts(values.flatMap(encodingsOf), [directory])).filter((path) => path.startsWith(directory));
  async function findSecrets(directory: string): Promise<readonly string[]> {
    if ((await filesWith([...secrets.values()], directory)).length === 0) return [];
    const found = [];
    for (const [what, value] of secrets)
      found.push(...(await filesWith([value], directory)).map((file) => `${what} in ${file}`));
    return found;
  }
  const places = {
    "output of a guest": "vms",
    "ready command": "vms",
    "key of the cluster": "trust",
    "private key 1": "trust",
  };
  for (const [what, folder] of Object.entries(places)) {
    const found = await filesWith([secrets.get(what) ?? ""], join(node.dataDirectory, folder));
    assert.notDeepEqual(found, [], `the search finds the ${what} where it is`);
  }

  const report = await writeReport(node, ["--timeout", "4m", "--log-file", await fileWith(node.output)]);
  context.diagnostic(report.index);
  assert.deepEqual(await findSecrets(report.directory), []);
  assert.equal((await stat(report.archive)).mode & 0o777, 0o600);
  assert.equal(report.missing, "Nothing is missing.");
  for (const file of report.files.filter((name) => /\.(?!gz$|txt$)\w+$/.test(name)))
    assert.ok(report.index.includes(file), file);
  for (const { plural } of allKinds) assert.ok(report.files.includes(`state/${plural}.jsonl`), plural);
  const expected = {
    "versions.txt":
      /^blixard: \d[^]*^kernel: \d[^]*QEMU emulator version \d[^]*etcd Version: \d[^]*Dnsmasq version \d[^]*HAProxy version \d/m,
    "config.toml": /x-api-key.*\[redacted\]/,
    "doctor/node.jsonl": /"step":"qemu"[^]*"diagnosis"/,
    "doctor/telemetry.jsonl": /401[^]*"step":"cardinality"[^]*"diagnosis"/,
    "logs/daemon.log": /blixard\.audit/,
    "logs/guardian.log": /"serving"/,
    "logs/etcd.log": /became leader|elected leader/,
    "metrics.txt": /^blixard_vm_count\{.*"running"/m,
    "state/cluster.jsonl": /"leaderNodeId":"node-1"/,
    "state/node-details.jsonl": /"failingTasks"/,
    "state/vms.jsonl": /"name":"web".*"readyCommand":"\[left out\]".*VM_STATE_RUNNING/,
    "state/secrets.jsonl": /"name":"password"/,
    "state/backup-targets.jsonl": /s3:\/\/bucket\/b/,
    "state/projects.jsonl": /otlp\.example/,
    "events/vms.jsonl": /"name":"web"/,
    "events/nodes.jsonl": /"nodeId":"node-1"/,
    "traces.jsonl": new RegExp(`"traceId":"${TRACE_ID}".*"blixard.vm.name"`),
  };
  for (const [file, pattern] of Object.entries(expected)) assert.match(await report.read(file), pattern, file);

  await node.endDaemon();
  const later = await writeReport(node, ["--timeout", "4m", "--log-file", await fileWith(node.output)]);
  assert.deepEqual(await findSecrets(later.directory), []);
  for (const text of [later.missing, later.stderr])
    assert.match(text, /state\/vms\.jsonl \(missing\).*\n +no node is running/);
  for (const file of ["versions.txt", "config.toml", "doctor/node.jsonl", "logs/daemon.log", "logs/etcd.log"] as const)
    assert.match(await later.read(file), expected[file], file);
  assert.match(await later.read("doctor/telemetry.jsonl"), /401/);
});

test("a daemon that hangs delays the report only until the timeout", async () => {
  await using node = await TestNode.start({ toml: SIMULATED_NODE });
  process.kill(node.daemonPid, "SIGSTOP");
  const report = await writeReport(node, ["--timeout", "20s"]).finally(() => process.kill(node.daemonPid, "SIGCONT"));
  assert.match(
    report.missing,
    /metrics\.txt \(missing\), state\/cluster\.jsonl \(missing\).*\n +it took more than 20s/,
  );
  assert.match(await report.read("logs/etcd.log"), /leader/);
});

test("an invalid configuration is a finding, and a log that is a link is not followed", async () => {
  await using node = await TestNode.start({ toml: SIMULATED_NODE });
  await node.endDaemon();
  await appendFile(node.configFile, 'bearer_tokn = "misplaced-password"\n');
  await rm(join(node.dataDirectory, "etcd/etcd.log"));
  await symlink(join(node.dataDirectory, "api-token"), join(node.dataDirectory, "etcd/etcd.log"));
  await writeFile(join(node.dataDirectory, "crash.json"), '{"message":"it broke"}');

  const report = await writeReport(node, ["-o", "json"]);
  assert.match(report.missing, /config\.toml \(missing\)\n[^]*bearer_tokn/);
  assert.match(report.missing, /logs\/etcd\.log \(missing\)\n.*link/);
  assert.match(await report.read("logs/crash.json"), /it broke/);
  const token = (await readFile(join(node.dataDirectory, "api-token"), "utf8")).trim();
  assert.deepEqual(await findTexts([token, "misplaced-password"], [report.directory]), []);
  const { file, parts } = JSON.parse(report.stdout) as { file: string; parts: { file: string; problem?: string }[] };
  assert.equal(file, report.archive);
  assert.match(parts.find((part) => part.file === "state/vms.jsonl")?.problem ?? "", /no node is running/);
});
