/** A real guest finishes its requests before it stops, whichever node has carried them. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { promisify } from "node:util";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { applyAt, groupTable, vmTables } from "#test/support/apply-scene.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

/** It begins its answer at once, and ends it after as many seconds as the path says. */
const ANSWER = String.raw`read -r _ path _ || exit; while read -r _ value && [ "$value" ]; do :; done; printf "HTTP/1.0 200 OK\r\n\r\nbegun "; sleep $(basename $path); echo ended`;
const CLIENT = `require("node:http").get(process.argv[1], { headers: { host: "shop.example" } }, (answer) => answer.pipe(process.stdout))`;
const WHOLE_ANSWER = "begun ended\n";
const [ROUTE_PORT, PUBLISHED_PORT] = [80, 8080];

test("a member stops when its requests have ended on every node, or when its drain time is over", (context) =>
  withCluster(context, { nodes: 3, driver: "qemu" }, async (cluster) => {
    const [home, entrance, other] = [cluster.machine(1), cluster.machine(2), cluster.machine(3)];
    async function blixard(line: string, ...more: readonly string[]): Promise<string> {
      const { exitCode, stdout, stderr } = await home.node.cli([...line.split(" "), ...more]);
      assert.equal(exitCode, 0, `${line}: ${stdout}${stderr}`);
      return stdout;
    }
    const status = async () => (await home.vms().catch(() => [])).find(({ name }) => name === "web")?.status;
    const becomes = (state: VmState) => waitFor(`state ${state}`, async () => (await status())?.state === state);
    const waitsFor = (obstacle: string) =>
      waitFor(obstacle, async () => {
        const now = await status();
        return now?.reason === "draining" && now.message.includes(obstacle);
      });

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
    for (const { id } of [entrance, other]) await blixard(`node cordon ${id}`);
    await blixard(
      "vm create web --image demo --memory 96MiB --network shop --label app=web --on-node-loss hold --wait --ready-command",
      `nc -ll -p 7000 -e sh -c '${ANSWER}' >/dev/null 2>&1 &`,
    );

    await step("an idle member does not wait", async () => {
      await serves(ROUTE_PORT);
      const drain = await blixard("vm pause web --wait").then(() => blixard("vm trace web --operation latest"));
      context.diagnostic(/vm\.drain.*/.exec(drain)?.[0] ?? assert.fail(drain));
      await blixard("vm resume web --wait");
    });

    await step("a request of ten seconds outlasts a restart and a suspension", async () => {
      for (const [verb, port] of [
        ["restart", ROUTE_PORT],
        ["suspend", PUBLISHED_PORT],
      ] as const) {
        const { answer } = await begin(port, 10);
        await blixard(`vm ${verb} web --wait`);
        assert.equal(await answer, WHOLE_ANSWER, verb);
      }
      await blixard("vm start web --wait");
    });

    await step("a request outlasts a change of labels that is followed by a restart", async () => {
      const { answer } = await begin(ROUTE_PORT, 10);
      await blixard("vm update web --label app=old");
      await blixard("vm restart web --wait");
      assert.equal(await answer, WHOLE_ANSWER);
      await blixard("vm update web --label app=web");
    });

    await step("a newer request ends the wait, and so does the drain time", async () => {
      const { child } = await begin(ROUTE_PORT, 3_600);
      await blixard("vm pause web");
      await waitsFor(`${entrance.id} has requests`);
      await blixard("vm resume web --wait");
      assert.notEqual((await status())?.reason, "draining");
      await blixard("service update web --drain-timeout 2s");
      await blixard("vm pause web --wait");
      await blixard("service update web --drain-timeout 1h");
      await blixard("vm resume web --wait");
      child.kill();
    });

    await step("the wait outlasts the end of either daemon, and a forced stop ends it", async () => {
      const { child } = await begin(PUBLISHED_PORT, 3_600);
      await blixard("vm stop web");
      await waitsFor(`${entrance.id} has requests`);
      await home.killDaemon();
      await home.start();
      await cluster.waitForReturn(home);
      await waitsFor(`${entrance.id} has requests`);
      await entrance.killDaemon();
      await waitsFor(`${entrance.id} does not answer`);
      assert.equal(child.exitCode, null);
      await blixard("vm stop web --force");
      await becomes(VmState.STOPPED);
      child.kill();
      await entrance.start();
      await cluster.waitForReturn(entrance);
      await blixard("vm start web --wait");
    });

    await step("a deletion waits for its request, but not for a lost node", async () => {
      await cluster.waitForVoters();
      await other.crash();
      const { answer } = await begin(ROUTE_PORT, 10);
      await blixard("vm delete web --wait");
      assert.equal(await answer, WHOLE_ANSWER);
    });

    await other.start();
    await cluster.waitForReturn(other);
    // These guests are ready some seconds before their application listens.
    const late = `(sleep 5; nc -ll -p 7000 -e sh -c '${ANSWER}') >/dev/null 2>&1 &`;
    const pair = (...lines: readonly string[]) => vmTables("pair", 2, ...lines);
    const group = (...lines: readonly string[]) => groupTable("pair", "count = 2", ...lines);
    async function apply(table: typeof pair, memory: string, ...options: readonly string[]): Promise<void> {
      const settings = { image: "demo", memory, network: "shop", ready_command: late };
      const lines = Object.entries(settings).map(([key, value]) => `${key} = ${JSON.stringify(value)}`);
      const { exitCode, stderr } = await applyAt(home.node).apply(
        table(...lines, 'labels = { app = "web" }'),
        ...options,
      );
      assert.equal(exitCode, 0, stderr);
    }
    async function losesNothing(work: Promise<unknown>): Promise<void> {
      const done = new AbortController();
      async function keepAsking(): Promise<void> {
        while (!done.signal.aborted) assert.equal(await request(ROUTE_PORT, 2).answer, WHOLE_ANSWER);
      }
      await Promise.all([work.finally(() => done.abort()), keepAsking(), keepAsking()]);
    }
    await apply(pair, "96MiB", "--wait");
    await waitFor("both members", async () => (await blixard("service list")).includes("2 of 2"));
    await step("apply --restart loses no request", () => losesNothing(apply(pair, "104MiB", "--restart")));
    await blixard(`node uncordon ${entrance.id}`);
    await step("node drain loses no request", () => losesNothing(blixard(`node drain ${home.id} --wait`)));
    await step("a group replaces the VMs, and loses no request", () =>
      losesNothing(apply(group, "104MiB", "--prune", "--wait")),
    );
  }));
