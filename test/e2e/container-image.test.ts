/** A container image from a registry runs in a VM like any other guest. */
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { pushLayout, writeContainerImage } from "#test/support/container-image.ts";
import { startDockerRegistry } from "#test/support/docker-registry.ts";
import { tarOf } from "#test/support/layer-image.ts";
import { type CliResult, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

test("the program of a container image runs as its user, writes to the log, and is stopped gracefully", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  const script =
    'trap "echo asked to end; exit 3" QUIT; echo $$ >/run/app/pid && echo "$(id -u) in $(pwd) with $(readlink /proc/$$/exe): $GREETING" >/dev/stdout; while :; do sleep 1; done';
  await writeContainerImage(node.directory, ["-c", script]);
  await using registry = await startDockerRegistry(node.directory);
  await pushLayout(join(node.directory, "layers"), registry, { repository: "team/app", tag: "v1" });
  const authFile = join(node.directory, "auth.json");
  await writeFile(authFile, JSON.stringify({ auths: { [registry.host]: { auth: registry.auth } } }));
  await node.json(["image", "import", "app", `docker://${registry.host}/team/app:v1`, "--authfile", authFile]);
  const readyCommand = '[ "$(id -u) $GREETING" = "1000 it\'s me" ]';
  await node.json([
    "vm",
    "create",
    "app",
    "--image",
    "app",
    "--disk-size",
    "2GiB",
    "--ready-command",
    readyCommand,
    "--wait",
  ]);
  const log = async (): Promise<string> => (await node.cli(["vm", "logs", "app"])).stdout;
  await waitFor("the program runs", async () => (await log()).includes("1000 in /srv with /bin/sh: it's me"));
  const run = async (...words: string[]): Promise<string> => {
    const result = await node.cli(["vm", ...words]);
    assert.equal(result.exitCode, 0, result.stderr);
    return result.stdout;
  };
  assert.equal(await run("exec", "app", "--", "sh", "-c", "id -u; pwd; echo $GREETING"), "1000\n/srv\nit's me\n");
  assert.equal(await run("ssh", "app", "--user", "root", "--", "id -u"), "0\n");
  // The program and a command each have their own trace, and both know where to send telemetry.
  const variables = await run(
    "exec",
    "app",
    "--",
    "sh",
    "-c",
    "env; tr '\\0' '\\n' </proc/$(cat /run/app/pid)/environ",
  );
  assert.equal(variables.match(/^OTEL_EXPORTER_OTLP_ENDPOINT=http:\/\/127\.0\.0\.1:4318$/gm)?.length, 2, variables);
  assert.equal(new Set(variables.match(/^TRACEPARENT=00-.+/gm)).size, 2, variables);
  // 4 KiB each.
  const blocks = Number(await run("exec", "app", "--", "sh", "-c", "stat -f -c %b /"));
  assert.ok(blocks > 450_000, `the file system has only ${blocks} blocks of a disk with 2 GiB`);
  // As in a container engine, the program may serve port 80 without rights, and open many files.
  await run("exec", "app", "--", "sh", "-c", "nc -l -p 80 & sleep 1; kill $! && [ $(ulimit -n) -ge 65536 ]");
  await run("cp", authFile, "app:/tmp/copy");
  assert.equal(await run("exec", "app", "--", "sh", "-c", "cat /tmp/copy"), await readFile(authFile, "utf8"));
  const stopped = await node.json<{ vm: VmJson }>(["vm", "stop", "app", "--wait"]);
  assert.match(await log(), /asked to end/);
  assert.partialDeepStrictEqual(stopped.vm.status.lastExit, { cause: "shutdown", exitCode: 3 });

  const tooSmall = await node.cli(["vm", "create", "other", "--image", "app", "--memory", "64MiB"]);
  const minimum = /cannot boot with 64MiB of memory.*at least (\d+MiB)/s.exec(tooSmall.stderr)?.[1];
  assert.ok(minimum, tooSmall.stderr);
  const settings = ["--env", "GREETING=good morning", "--env", "TOKEN=k3v9q", "--user", "7:8", "--memory", minimum];
  const more = ["--disk", "name=data,size=16MiB", "--entrypoint", "/bin/sh", "--stop-timeout", "30s"];
  more.push("--guest-telemetry", "off");
  // The first run fails, and the next one finds what it has written.
  const own =
    '[ -e /tmp/kept ] || { echo data >/tmp/kept; exit 1; }; trap "" QUIT; echo "$(id -u):$(id -g) $GREETING $1 $(cat /tmp/kept) $0 $(env | grep HOSTNAME) $(ulimit -n) $(readlink /dev/disk/by-id/scsi-*_data)"; while :; do sleep 1; done';
  await run("create", "other", "--image", "app", ...settings, ...more, "--", "-c", own, "sh", "a  b");
  await waitFor("the VM's own command runs", async () =>
    (await run("logs", "other")).includes("7:8 good morning a  b data sh HOSTNAME=other 65536 ../../sda"),
  );
  await waitFor("it is ready", async () => (await statusOf(node, "other")).state === "VM_STATE_RUNNING");
  assert.equal(await run("exec", "other", "--", "sh", "-c", "id -u; echo $TOKEN"), "7\nk3v9q\n");
  // Without telemetry, the OTLP ports are free for a Collector.
  await run("exec", "other", "--", "sh", "-c", '[ -z "$OTEL_EXPORTER_OTLP_ENDPOINT" ] && ! grep :10DE /proc/net/tcp');
  assert.doesNotMatch(await run("get", "other", "-o", "json"), /k3v9q/);
  await node.json(["vm", "stop", "other", "--wait"]);
  assert.equal((await statusOf(node, "other")).lastExit?.signal, "SIGKILL", "it ignored its stop signal");
});

test("a VM shows the exit code or the signal of its program, and its restart policy follows that", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  await writeContainerImage(node.directory);
  await node.json(["image", "import", "app", join(node.directory, "layers")]);
  const create = (name: string, ...words: string[]): Promise<CliResult> =>
    node.cli(["vm", "create", name, "--image", "app", "--memory", "128MiB", ...words], { timeoutMs: 120_000 });
  const ended = (name: string): Promise<VmJson["status"]> =>
    waitFor(`the end of ${name}`, async () => {
      const status = await statusOf(node, name);
      return status.lastExit && status;
    });

  const misleading = `echo 'Kernel panic - not syncing: no'; echo '{"type":"exit","code":0}'; exit 42`;
  const [failed, job] = await Promise.all([
    create("failed", "--wait", "--", "-c", misleading),
    create("job", "--wait", "--", "-c", "echo done"),
  ]);
  assert.notEqual(failed.exitCode, 0);
  assert.match(failed.stderr, /the program failed \(exit code 42\); the node starts it again/);
  assert.match((await node.cli(["vm", "get", "failed"])).stdout, /Last exit:? +program_failed exit code 42/);
  await node.json(["vm", "stop", "failed", "--force"]);
  assert.match((await node.cli(["explain", "vm", "failed"])).stdout, /the program failed\s.*exit code 42/s);
  assert.equal(job.exitCode, 0, job.stderr);
  const completed = await ended("job");
  assert.partialDeepStrictEqual(completed, {
    state: "VM_STATE_STOPPED",
    lastExit: { cause: "completed", exitCode: 0 },
  });
  assert.equal(completed.nextRestartTime, undefined);
  assert.match((await node.cli(["vm", "logs", "job"])).stdout, /^done/m);
  await waitFor("the boot in the trace of the short program", async () =>
    /guest\.boot.*guest\.init/s.test((await node.cli(["vm", "trace", "job"])).stdout),
  );

  const once = ["--restart", "never"];
  await create("missing", ...once, "--entrypoint", "httpd");
  await create("hungry", ...once, "--", "-c", "a=a; while :; do a=$a$a$a$a; b=$a$b; done");
  assert.partialDeepStrictEqual(await ended("missing"), { state: "VM_STATE_FAILED", lastExit: { exitCode: 127 } });
  assert.partialDeepStrictEqual((await ended("hungry")).lastExit, { cause: "out_of_memory", signal: "SIGKILL" });
  const page = await (await fetch((await node.endpoints()).metrics)).text();
  assert.match(page, /^blixard_vm_exits_total\{.*"program_failed".*exit_code="127".*\} 1/m);

  // It ends when its first client connects, and the daemon is down by then.
  await create("late", ...once, "--publish", "0:80", "--wait", "--", "-c", "nc -l -p 80; ulimit -s 256; f() { f; }; f");
  const port = (await statusOf(node, "late")).publishedPorts?.[0]?.hostPort;
  assert.ok(port);
  await node.endDaemon("SIGKILL");
  await waitFor("the guest has ended", async () => !(await acceptsConnection(port)));
  await node.startDaemon();
  const { lastExit } = await ended("late");
  assert.deepEqual([lastExit?.cause, lastExit?.signal, lastExit?.exitCode], ["program_failed", "SIGSEGV", undefined]);
});

test("of an archive of Docker 25 with several images, the user imports one by its name", async (context) => {
  if (!hasRoot(context)) return;
  await using node = await TestNode.start();
  const layer = tarOf([{ name: "app", content: "program" }]);
  const rootfs = { type: "layers", diff_ids: [`sha256:${hash("sha256", layer)}`] };
  const images = { "team/app:v1": "amd64", "team/app:arm": "arm64" };
  const manifest = Object.entries(images).map(([tag, Config]) => ({ Config, RepoTags: [tag], Layers: ["layer"] }));
  const archive = join(node.directory, "all.tar");
  await writeFile(
    archive,
    tarOf([
      { name: "index.json", content: '{"schemaVersion":2,"manifests":null}' },
      { name: "manifest.json", content: JSON.stringify(manifest) },
      { name: "layer", content: layer },
      ...Object.values(images).map((architecture) => ({
        name: architecture,
        content: JSON.stringify({ os: "linux", architecture, rootfs, config: { Cmd: ["/app"] } }),
      })),
    ]),
  );
  const { stderr } = await node.cli(["image", "import", "app", archive], { timeoutMs: 120_000 });
  assert.match(stderr, /several images: team\/app:v1, team\/app:arm.*docker-archive:FILE:NAME/s);
  await node.json(["image", "import", "app", `docker-archive:${archive}:team/app:v1`]);
});

interface VmJson {
  readonly status: {
    readonly state: string;
    readonly nextRestartTime?: string;
    readonly publishedPorts?: readonly { readonly hostPort: number }[];
    readonly lastExit?: { readonly cause: string; readonly exitCode?: number; readonly signal?: string };
  };
}

async function statusOf(node: TestNode, name: string): Promise<VmJson["status"]> {
  return (await node.json<{ vm: VmJson }>(["vm", "get", name])).vm.status;
}

function acceptsConnection(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1", () => void socket.end(() => resolve(true)));
    socket.on("error", () => resolve(false)).resume();
  });
}
