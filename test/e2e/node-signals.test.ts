/** A signal ends a node in limited time: while it starts, while it stops, and if something hangs. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { readIdentity } from "#process/identity.ts";
import { signalProcess } from "#process/kill-ladder.ts";
import { pidsMentioning, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";

test("a signal ends a node that waits for a store", async (context) => {
  const sockets: Socket[] = [];
  const silent = createServer((socket) => sockets.push(socket.on("error", () => {}))).listen(0, "127.0.0.1");
  await new Promise((listening) => silent.once("listening", listening));
  context.after(() => {
    for (const socket of sockets) socket.destroy();
    silent.close();
  });
  const address = silent.address();
  assert.ok(address !== null && typeof address === "object");
  await using node = await TestNode.prepare({
    toml: `[node]\nbind = "127.0.0.1:0"\n[store]\nendpoints = ["http://127.0.0.1:${address.port}"]\n`,
  });
  node.watch.expectEnd(/^(0|SIGTERM)\n/);
  const starting = assert.rejects(node.startDaemon(), /the daemon ended with (0|SIGTERM)/);
  await waitFor("the call to the store", () => sockets.length > 0);
  process.kill(node.daemonPid, "SIGTERM");
  await starting;
});

test("a node whose etcd hangs during the start waits for it", async () => {
  await using node = await TestNode.prepare();
  const starting = node.startDaemon();
  const pid = Number(await waitFor("the member", () => /member is ready: .*pid (\d+)/.exec(node.output)?.[1]));
  process.kill(pid, "SIGSTOP");
  try {
    await Promise.race([
      starting,
      waitFor("the warning", () => /the node waits for it|api unix:|^error/m.test(node.output)),
    ]);
  } finally {
    process.kill(pid, "SIGCONT");
  }
  await starting;
  await node.json(["vm", "list"]);
  assert.equal(node.output.match(/member is ready/g)?.length, 1, "it keeps its member");
});

test("a second signal ends a node at once although its store hangs, and the guardian continues", async () => {
  await using node = await TestNode.start();
  const pids = await pidsMentioning(node.dataDirectory);
  const programs = await Promise.all(
    pids.map(async (pid) => ({ pid, command: await readFile(`/proc/${pid}/cmdline`, "utf8") })),
  );
  const pidOf = (word: string): number => programs.find(({ command }) => command.includes(word))?.pid ?? 0;
  const [etcd, guardian] = [pidOf("--initial-cluster-state"), pidOf("--state-dir")];
  const endpoints = join(await node.runDirectory(), "endpoints.json");
  const store = readIdentity(etcd);
  assert.ok(store !== undefined);
  process.kill(etcd, "SIGSTOP");
  process.kill(node.daemonPid, "SIGTERM");
  await waitFor("the node to stop", () => !existsSync(endpoints));
  assert.equal(await node.endDaemon("SIGTERM"), "SIGTERM");
  // In the jail, the store is killed with its daemon, and may be gone. Without root, it must run to handle its signal.
  signalProcess(store, "SIGCONT");
  const runs = async (pid: number): Promise<boolean> => (await pidsMentioning(node.dataDirectory)).includes(pid);
  await waitFor("the end of the store", async () => !(await runs(etcd)));
  assert.ok(await runs(guardian));
});
