/** A Compose file runs unchanged on three nodes with real guests. BusyBox stands in for each of its programs. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { findTool } from "#process/find-tool.ts";
import { ContainerVm } from "#test/support/container-vm.ts";
import { imageTools } from "#test/support/image-files.ts";
import { tarOf } from "#test/support/layer-image.ts";
import { type RegistryDouble, startRegistryDouble } from "#test/support/registry-double.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

const COMPOSE = `x-app: &app
  image: \${IMAGE}
  restart: unless-stopped
  networks: [back]
services:
  proxy:
    <<: *app
    command: sh -c 'nc -ll -p 80 -e nc web 8080'
    ports: ["8000:80"]
    networks: [front]
    volumes: [./absent:/absent:ro]
    healthcheck: { test: netstat -ltn | grep :80 }
    depends_on: [web]
  web:
    <<: *app
    command: sh /app/start
    environment: [PASSWORD]
    volumes: [./app:/app:ro, uploads:/uploads]
    networks: [front, back]
    depends_on:
      migrate: { condition: service_completed_successfully }
  worker:
    <<: *app
    command: sh -c 'while sleep 1; do cat /in/* >/out/all; done'
    volumes: [uploads:/in, results:/out]
  migrate:
    <<: *app
    restart: "no"
    command: sh -c 'echo \${PASSWORD} schema | nc db 5432 | grep schema'
    depends_on:
      db: { condition: service_healthy }
  db:
    <<: *app
    command: sh -c 'nc -ll -p 5432 -e sh /serve'
    env_file: .env
    volumes: [./serve:/serve:ro, data:/data]
    healthcheck: { test: [CMD-SHELL, "netstat -ltn | grep :5432"] }
volumes: { data: , uploads: , results: }
networks: { front: , back: }
x-blixard: { memory: 128MiB }
`;
const FILES = {
  "compose.yaml": COMPOSE,
  "app/start": "nc -ll -p 8080 -e sh /app/request",
  "app/request": 'read -r row; echo "$row" >"/uploads/$row"; echo "$PASSWORD $row" | nc db 5432',
  // It answers with all rows, after the new one is on the disk.
  serve: 'read -r given row; [ "$given" = "$PASSWORD" ] && echo "$row" >>/data/rows && sync && uniq /data/rows',
};
const CLIENT = `const socket = net.connect(8000, process.argv[1]).setTimeout(10_000, () => process.exit());
socket.on("error", () => {}).pipe(process.stdout); socket.write(process.argv[2] + "\\n")`;
const APPLY_TIMEOUT_MS = 20 * 60_000;

/** Resolves with the name of the image. */
async function publishShell(registry: RegistryDouble): Promise<string> {
  const shell = { name: "bin/sh", mode: 0o755, content: await readFile(findTool("busybox", imageTools.tools)) };
  const layer = registry.store(tarOf([shell]), "application/vnd.oci.image.layer.v1.tar");
  const traits = { architecture: "amd64", os: "linux", config: {}, rootfs: { type: "layers", diff_ids: [layer.digest] } };
  const config = registry.store(traits, "application/vnd.oci.image.config.v1+json");
  const mediaType = "application/vnd.oci.image.manifest.v1+json";
  registry.tag("1", registry.store({ schemaVersion: 2, mediaType, config, layers: [layer] }, mediaType).digest);
  return `${registry.host}/team/app:1`;
}

test("a Compose file starts in order, survives a dead machine with every row, and a bad version goes back", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    await using registry = await startRegistryDouble();
    let caller = cluster.machine(1);
    const folder = join(caller.node.directory, "shop");
    await mkdir(join(folder, "app"), { recursive: true });
    const variables = `IMAGE=${await publishShell(registry)}\nPASSWORD=hunter2\n`;
    for (const [name, text] of Object.entries({ ...FILES, ".env": variables })) await writeFile(join(folder, name), text);
    async function run(...words: readonly string[]) {
      const { exitCode, stdout, stderr } = await caller.node.cli([...words, "-f", folder], { timeoutMs: APPLY_TIMEOUT_MS });
      context.diagnostic(stdout + stderr);
      assert.doesNotMatch(stdout + stderr, /hunter2/);
      return exitCode;
    }
    /** Resolves with all rows. */
    const addRow = (row: string): Promise<string> =>
      waitFor(`the row ${row}`, async () => {
        const { network } = cluster;
        const client = [process.execPath, "-e", CLIENT, network.address(caller.number), row];
        const [program = "", ...args] = [...network.prefix(caller.number), ...client];
        const { stdout } = await promisify(execFile)(program, args);
        return stdout.endsWith(`${row}\n`) && stdout;
      });

    assert.equal(await run("apply", "--wait"), 0);
    assert.equal(await addRow("first"), "schema\nfirst\n");
    assert.equal(await run("diff"), 0);
    const web = new ContainerVm(caller.node, "shop-web");
    await web.shell("until grep first /out/all; do sleep 1; done", "--program", "worker");

    await writeFile(join(folder, "app/start"), "exit 1");
    assert.equal(await run("apply", "--wait"), 1);
    assert.equal(await addRow("second"), "schema\nfirst\nschema\nsecond\n");

    const { vm } = await caller.client(VmService).getVm({ vm: "shop-db" });
    const lost = cluster.machineOf(vm?.status?.nodeId ?? "");
    await waitFor("the copies of all volumes", async () => {
      const { stdout } = await caller.node.cli(["volume", "list"]);
      return stdout.match(/protected by a copy/g)?.length === 3;
    });
    await lost.crash();
    caller = cluster.others(lost)[0] ?? assert.fail("the cluster has other nodes");
    assert.equal(await addRow("third"), "schema\nfirst\nschema\nsecond\nthird\n");
  }));
