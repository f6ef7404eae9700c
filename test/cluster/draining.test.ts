/** A real guest finishes its requests before it stops, whichever node has carried them. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { promisify } from "node:util";
import { applyAt, vmTables } from "#test/support/apply-scene.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

/** It begins its answer at once, and ends it after as many seconds as the path says. */
const ANSWER = String.raw`read -r _ path _ || exit; while read -r _ value && [ "$value" ]; do :; done; printf "HTTP/1.0 200 OK\r\n\r\nbegun "; sleep $(basename $path); echo ended`;
const CLIENT = `require("node:http").get(process.argv[1], { headers: { host: "shop.example" } }, (answer) => answer.pipe(process.stdout))`;
const WHOLE_ANSWER = "begun ended\n";
const [ROUTE_PORT, PUBLISHED_PORT] = [80, 8080];

test("a member stops only when its requests have ended on every node", (context) =>
  withCluster(context, { nodes: 2, driver: "qemu" }, async (cluster) => {
    const [home, entrance] = [cluster.machine(1), cluster.machine(2)];
    async function blixard(line: string, ...more: readonly string[]): Promise<string> {
      const { exitCode, stdout, stderr } = await home.node.cli([...line.split(" "), ...more]);
      assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
      return stdout;
    }

    function request(port: number, seconds: number) {
      const [command = "", ...prefix] = cluster.network.prefix(entrance.number);
      const url = `http://127.0.0.1:${port}/${seconds}`;
      const running = promisify(execFile)(command, [...prefix, process.execPath, "--eval", CLIENT, url]);
      context.after(() => void running.child.kill());
      return { child: running.child, answer: running.then(({ stdout }) => stdout, String) };
    }
    const serves = (port: number) => waitFor("an answer", async () => (await request(port, 0).answer) === WHOLE_ANSWER);
    async function begin(port: number, seconds: number) {
      await serves(port);
      const running = request(port, seconds);
      await Promise.race([once(running.child.stdout ?? assert.fail(), "data"), running.answer]);
      return running;
    }

    async function step(what: string, work: () => Promise<void>): Promise<void> {
      await work();
      context.diagnostic(what);
    }

    await importDemoImage(home.node);
    await blixard("network create shop");
    // With this drain time, a wait that does not end by its facts fails the test.
    await blixard(
      `service create web --network shop --select app=web --port 7000 --publish ${PUBLISHED_PORT} --check tcp --drain-timeout 1h`,
    );
    await blixard("route create shop --host shop.example --service web");
    await blixard(`node cordon ${entrance.id}`);
    await blixard(
      "vm create web --image demo --memory 96MiB --network shop --label app=web --on-node-loss hold --wait --ready-command",
      `nc -ll -p 7000 -e sh -c '${ANSWER}' >/dev/null 2>&1 &`,
    );

    await step("a request through a route outlasts a change of labels that is followed by a restart", async () => {
      const { answer } = await begin(ROUTE_PORT, 10);
      await blixard("vm update web --label app=old");
      await blixard("vm restart web --wait");
      assert.equal(await answer, WHOLE_ANSWER);
      await blixard("vm update web --label app=web");
    });

    await step("a request through a published port outlasts a deletion", async () => {
      const { answer } = await begin(PUBLISHED_PORT, 10);
      await blixard("vm delete web --wait");
      assert.equal(await answer, WHOLE_ANSWER);
    });

    // These guests are ready some seconds before their application listens.
    const late = `(sleep 5; nc -ll -p 7000 -e sh -c '${ANSWER}') >/dev/null 2>&1 &`;
    async function apply(memory: string, option: string): Promise<void> {
      const settings = { image: "demo", memory, network: "shop", ready_command: late };
      const lines = Object.entries(settings).map(([key, value]) => `${key} = ${JSON.stringify(value)}`);
      const tables = vmTables("pair", 2, ...lines, 'labels = { app = "web" }');
      const { exitCode, stderr } = await applyAt(home.node).apply(tables, option);
      assert.equal(exitCode, 0, stderr);
    }
    async function losesNothing(work: Promise<unknown>): Promise<void> {
      const done = new AbortController();
      async function keepAsking(): Promise<void> {
        while (!done.signal.aborted) assert.equal(await request(ROUTE_PORT, 2).answer, WHOLE_ANSWER);
      }
      await Promise.all([work.finally(() => done.abort()), keepAsking(), keepAsking()]);
    }
    await apply("96MiB", "--wait");
    await waitFor("both members", async () => (await blixard("service list")).includes("2 of 2"));
    await step("apply --restart loses no request", () => losesNothing(apply("104MiB", "--restart")));
    await blixard(`node uncordon ${entrance.id}`);
    await step("node drain loses no request", () => losesNothing(blixard(`node drain ${home.id} --wait`)));
  }));
