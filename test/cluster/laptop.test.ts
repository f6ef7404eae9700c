/** Commands on a laptop that wait for the cluster do not notice that the server they talk to was lost. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { waitFor } from "#test/support/wait-for.ts";
import { withCluster } from "./support/test-cluster.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");

test("vm create --wait goes on with another server when the first one falls silent", (context) =>
  withCluster(context, { nodes: 3, driver: "simulated" }, async (cluster) => {
    const [first, second, third] = [1, 2, 3].map((number) => cluster.machine(number));
    assert.ok(first !== undefined && second !== undefined && third !== undefined);
    await first.node.importDisk("demo");
    await first.node.json(["node", "cordon", third.id]);
    const environment = { ...process.env, XDG_CONFIG_HOME: join(first.node.directory, "laptop") };
    const onLaptop = (...words: readonly string[]) => {
      const [program, ...prefix] = cluster.network.prefix(second.number);
      const child = spawn(program ?? "", [...prefix, LAUNCHER, ...words], { env: environment, stdio: "pipe" });
      const said = { text: "" };
      for (const stream of [child.stdout, child.stderr]) stream.on("data", (data: Buffer) => (said.text += data));
      return { child, said, closed: once(child, "close") };
    };
    const { stdout: token } = await first.node.cli(["cluster", "token", "create", "--role", "operator"]);
    const login = onLaptop("login", token.trim());
    await login.closed;
    assert.equal(login.child.exitCode, 0, login.said.text);

    const options = ["--image", "demo", "--constraint", `machine=${third.id}`, "--wait"];
    const { child, said, closed } = onLaptop("vm", "create", "web", ...options);
    await waitFor("the command to wait", () => said.text.includes("web: pending"));
    await cluster.isolate(first);
    await waitFor("the others to accept changes", async () => {
      const { exitCode } = await third.node.cli(["node", "uncordon", third.id]);
      return exitCode === 0;
    });
    await closed;
    assert.equal(child.exitCode, 0, said.text);
    assert.match(said.text, /web is running on node-3/);
  }));
