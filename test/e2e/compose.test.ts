/** The commands of `blixard compose` that reach into real guests. */
import assert from "node:assert/strict";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { runCli } from "#cli/run-cli.ts";
import { hasRoot } from "#test/support/capability.ts";
import { FakeCliIo, type FakeCliIoOptions } from "#test/support/fake-cli-io.ts";
import { createNetworkLab } from "#test/support/network-lab.ts";
import { publishShell } from "#test/support/published-images.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

const fileOf = (image: string, version: number): string => `name: shop
x-blixard: { memory: 128MiB }
services:
  web:
    image: ${image}
    command: ["echo web ${version} starts; while sleep 1; do :; done"]
    environment: { ROLE: web }
    volumes: [./motd:/etc/motd:ro]
    x-blixard: { canary: 0s }
  db:
    image: ${image}
    command: ["echo db starts; nc -ll -p 5432 -e echo pong"]
    volumes: [data:/data]
  tests:
    image: ${image}
    command: ["echo one test fails; exit 3"]
    profiles: [test]
volumes:
  data: { x-blixard: { size: 64MiB } }
`;

test("compose in real guests", async (context) => {
  if (!hasRoot(context)) return;
  await using registry = await startRegistryDouble();
  await using lab = await createNetworkLab();
  await using node = await TestNode.start({ prefix: ["nsenter", `--net=${(await lab.addMachine(1)).path}`] });
  const image = await publishShell(registry, "1", { Entrypoint: ["/bin/sh", "-c"], Cmd: ["echo usual command"] });
  const file = join(node.directory, "shop", "compose.yaml");
  await mkdir(join(node.directory, "shop"));
  await writeFile(join(node.directory, "shop", "motd"), "hello\n");
  await writeFile(file, fileOf(image, 1));

  function begin(words: readonly string[], options: FakeCliIoOptions = {}) {
    const environment = { ...process.env, ...node.environment, BLIXARD_DATA_DIR: node.dataDirectory };
    const io = new FakeCliIo({ ...options, environment, randomHex: () => crypto.randomUUID().replaceAll("-", "") });
    return { io, ended: runCli(["compose", "-f", file, ...words], io) };
  }
  async function expect(exitCode: number, words: readonly string[], options?: FakeCliIoOptions): Promise<string> {
    const { io, ended } = begin(words, options);
    assert.equal(await ended, exitCode, io.output + io.errors);
    return io.output;
  }
  const vmNames = async () => (await node.cli(["vm", "list", "--quiet"])).stdout;

  await context.test("run has the volume of a service that does not exist yet, and gives it back", async () => {
    assert.equal(
      await expect(7, ["run", "--rm", "db", "cat >/data/seed; echo done; exit 7"], { input: ["tea\n"] }),
      "done\n",
    );
    assert.equal(await vmNames(), "");
    await expect(0, ["up", "-d"]);
    assert.equal(await expect(0, ["exec", "db", "sh", "-c", "cat /data/seed"]), "tea\n");
  });

  await context.test("exec passes the options before the service on, and all words after it", async () => {
    const words = [
      "exec",
      "-T",
      "-u",
      "1234",
      "-e",
      "MORE=yes",
      "-w",
      "/tmp",
      "web",
      "sh",
      "-c",
      'echo $ROLE $MORE $(id -u) $PWD "$@"; exit 5',
    ];
    assert.equal(await expect(5, [...words, "sh", "-h", "--", "-T"]), "web yes 1234 /tmp -h -- -T\n");
  });

  await context.test("run has a terminal, and the image, variables, files and network of its service", async () => {
    const script = "test -t 0 && echo $ROLE $(cat /etc/motd) $(nc db 5432 </dev/null)";
    const output = await expect(0, ["run", "--rm", "--entrypoint", "sh", "web", "-c", script], { terminal: true });
    assert.match(output, /web hello pong\r\n$/);
    await waitFor("the end of its VM", async () => !(await vmNames()).includes("-run-"));
  });

  await context.test("run uses the VM that has the volume, with the entrypoint of the image", async () => {
    assert.equal(await expect(0, ["run", "db", "cat /data/seed"]), "tea\n");
  });

  await context.test("cp copies in and out", async () => {
    const back = join(node.directory, "back");
    await expect(0, ["cp", file, "db:data"]);
    await expect(0, ["cp", "db:/data/compose.yaml", back]);
    assert.equal(await readFile(back, "utf8"), await readFile(file, "utf8"));
  });

  await context.test("logs -f follows all services through a release", async () => {
    const { io, ended } = begin(["logs", "-f"]);
    await waitFor(
      "the first lines",
      () => /^db +\| db starts$/m.test(io.output) && /^web-v1-\w+ +\| web 1 starts$/m.test(io.output),
    );
    await writeFile(file, fileOf(image, 2));
    await expect(0, ["up", "-d", "web"]);
    await waitFor("the line of the new version", () => /^web-v2-\w+ +\| web 2 starts$/m.test(io.output));
    io.interrupt();
    assert.equal(await ended, 130);
    assert.equal(io.output.split("db starts").length, 2);
  });

  await context.test("up --exit-code-from prints the output of the tests, and ends with their code", async () => {
    assert.match(await expect(3, ["up", "--exit-code-from", "tests", "tests"]), /^tests +\| one test fails$/m);
    assert.equal(await expect(0, ["ps", "-a", "--format", "{{.State}} {{.ExitCode}}", "tests"]), "exited 3\n");
  });
});
