/** nginx, a web server and a worker share a volume, and so a VM with a real guest. Each is released and restarted by itself. */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { ContainerVm } from "#test/support/container-vm.ts";
import { startEdgeClient } from "#test/support/edge-client.ts";
import { buildNginxImage } from "#test/support/example-images.ts";
import { publishLayout, publishShell } from "#test/support/published-images.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { RELEASE_TIMEOUT_MS } from "./support/shop.ts";
import { withCluster } from "./support/test-cluster.ts";

interface Shop {
  readonly nginx: string;
  readonly web: string;
  readonly worker: string;
  readonly greeting: string;
  readonly token: string;
}

const fileOf = ({ nginx, web, worker, greeting, token }: Shop): string => `name: shop
x-service: &service { volumes: [uploads:/uploads], restart: always, x-blixard: { memory: 96MiB } }
services:
  web:
    <<: *service
    image: ${web}
    init: true
    command: sh -c '[ $$VERSION != bad ] || exit 3; mkdir -p /www; printf "<h1>web-$$VERSION</h1>" >/www/index.html; sleep 1; exec httpd -f -p 8080 -h /www'
  nginx:
    <<: *service
    image: ${nginx}
    configs: [{ source: nginx, target: /etc/nginx/nginx.conf }]
    tmpfs: [/var/lib/nginx, /var/log/nginx]
    x-blixard: { memory: 96MiB, route: { host: shop.test, port: 80, https: false } }
  worker:
    <<: *service
    image: ${worker}
    init: true
    environment: { API_TOKEN: "${token}" }
    command: sh -c 'echo worker $$VERSION has $$API_TOKEN; exec sleep 1000000'
  tidy:
    image: ${worker}
    volumes: [uploads:/data]
    command: sh -c 'echo tidy $$VERSION >>/data/log; echo tidied; while [ -e /data/wait ]; do sleep 1; done; exit 4'
    x-blixard: { schedule: "0 3 1 1 *" }
configs:
  nginx:
    content: "events {} http { access_log off; server { location / { proxy_pass http://127.0.0.1:8080; } } } # ${greeting}"
volumes:
  uploads:
`;

const PROGRAMS = ["main", "nginx", "worker"];
/** The 22nd field is the time at which the process started. */
const PRINT_START = "read -r line </proc/1/stat; set -- $line; echo ${22}";

test("the services of one VM", (context) =>
  withCluster(context, { nodes: 2, nodesAtFirst: 1, driver: "qemu" }, async (cluster) => {
    await using registry = await startRegistryDouble();
    const version = (name: string) => publishShell(registry, name, { Env: [`VERSION=${name}`] });
    const [one, nginx] = [await version("1"), await publishLayout(registry, "nginx", await buildNginxImage())];
    const machine = cluster.machine(1);
    const path = join(machine.node.directory, "compose.yaml");
    const vm = new ContainerVm(machine.node, "shop-web");
    let shop: Shop = { nginx, web: one, worker: one, greeting: "hello", token: "" };

    async function blixard(words: readonly string[], exitCode = 0): Promise<string> {
      const result = await machine.node.cli(words, { timeoutMs: RELEASE_TIMEOUT_MS });
      const output = result.stdout + result.stderr;
      if (result.exitCode !== exitCode) assert.fail(`${words.join(" ")}: ${output}\n${await vm.output()}`);
      return output;
    }
    const compose = (line: string, exitCode = 0) => blixard(["compose", "-f", path, ...line.split(" ")], exitCode);
    async function apply(changes: Partial<Shop>, exitCode = 0): Promise<string> {
      await writeFile(path, fileOf({ ...shop, ...changes }));
      if (exitCode === 0) shop = { ...shop, ...changes };
      return blixard(["apply", "-f", path, "--wait"], exitCode);
    }
    const readStarts = () => Array.fromAsync(PROGRAMS, (name) => vm.shell(PRINT_START, "--program", name));
    /** Returns the programs that have got a new process since the last call. */
    async function renewed(): Promise<readonly string[]> {
      const before = starts;
      starts = await readStarts();
      return PROGRAMS.filter((_, index) => before[index] !== starts[index]);
    }

    await apply({});
    let starts = await readStarts();
    const target = { host: "shop.test", urls: [`http://${cluster.network.address(1)}`], requestsPerSecond: 5 };
    await using client = startEdgeClient(cluster.network.prefix(1), target);
    await client.hears("web-1");
    client.answers.length = 0;
    async function expectNoFailure(body: string): Promise<void> {
      await client.hears(body);
      assert.deepEqual(
        client.answers.filter((answer) => !/ web-\d$/.test(answer)),
        [],
      );
    }

    await context.test("get a new web server without a failed request, while nginx keeps its process", async () => {
      assert.match(await apply({ web: await version("2") }), /restarts program main, without a boot/);
      await expectNoFailure("web-2");
      assert.deepEqual(await renewed(), ["main"]);
    });

    await context.test("go back from a bad version in the same way", async () => {
      assert.match(await apply({ web: await version("bad") }, 1), /exit code 3/);
      await expectNoFailure("web-2");
      assert.deepEqual(await renewed(), ["main"]);
      context.diagnostic(`${client.answers.length} requests so far`);
    });

    await context.test("get another image, variable and file after the daemon was killed", async () => {
      await machine.killDaemon();
      await machine.start();
      await apply({ worker: await version("3"), token: "0f1e2d3c4b5a69788796", greeting: "again" });
      await expectNoFailure("web-2");
      assert.deepEqual(await renewed(), ["nginx", "worker"]);
      assert.match(await vm.shell('read -r line </etc/nginx/nginx.conf; echo "$line"', "--program", "nginx"), /again/);
      await vm.awaitOutput(/worker 3 has \*{20}$/m);
    });

    await context.test("stop, start and restart one by one", async () => {
      await compose("stop worker");
      assert.deepEqual((await compose("ps --services")).split("\n").filter(Boolean), ["nginx", "web"]);
      await compose("start worker");
      await compose("restart web");
      await expectNoFailure("web-2");
      assert.deepEqual(await renewed(), ["main", "worker"]);
    });

    await context.test("lend their volume to a job and to a command, which have roots of their own", async () => {
      await blixard(["job", "run", "shop-tidy", "--wait"], 4);
      assert.match(await blixard(["logs", "job/shop-tidy", "--run", "1"]), /tidied$/m);
      const script = "cat /uploads/log; touch /own /uploads/wait; exit 7";
      assert.match(await blixard(["compose", "-f", path, "run", "worker", "sh", "-c", script], 7), /^tidy 3$/m);
      assert.equal(await vm.shell("ls /own /uploads/wait 2>/dev/null; true", "--program", "worker"), "/uploads/wait\n");
      assert.doesNotMatch(await vm.output(), /tidied/);
      assert.deepEqual(await renewed(), []);
    });

    await context.test("move together afterwards, which ends a run, and boot into the same files", async () => {
      await vm.shell("echo kept >/written");
      await cluster.addRemaining();
      await waitFor("the volume's copy", async () => (await machine.vms())[0]?.diskCopy?.state === "complete");
      await blixard(["job", "run", "shop-tidy"]);
      await waitFor("the second run", async () => (await vm.shell("wc -l </uploads/log")).trim() === "2");
      await blixard(["vm", "migrate", "shop-web", "--wait"]);
      assert.match(await blixard(["job", "history", "shop-tidy"]), /unknown.*stopped, restarted or moved/);
      assert.deepEqual(await renewed(), []);
      await apply({ worker: await version("4") });
      assert.deepEqual(await renewed(), ["worker"]);
      await blixard(["vm", "restart", "shop-web", "--wait"]);
      assert.equal(await vm.shell("cat /written; echo $VERSION"), "kept\n2\n");
    });
  }));
