/** A runner may reach only a node that is not a server. That node passes the calls on, with the credential's signature. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { runCli } from "#test/support/test-node.ts";
import { withCluster } from "./support/test-cluster.ts";

const PROGRAM = `
  const { connect } = await import(${JSON.stringify(resolve(import.meta.dirname, "../../src/sdk/main.ts"))});
  console.log(await (await connect()).getVm("web").then(({ name }) => name, ({ message }) => message));
`;

test("the command and the client for programs use a credential through an agent, until it is revoked", (context) =>
  withCluster(context, { nodes: 2, driver: "simulated" }, async (cluster) => {
    const [{ node: server }, agent] = [cluster.machine(1), cluster.machine(2)];
    await server.importDisk("disk");
    const create = "access create ci --role operator --project default --credential";
    const [login] = (await server.json<{ secret: string }>(create.split(" "))).secret.split("@");
    const environment = { BLIXARD_CREDENTIAL: `${login}@${cluster.network.address(agent.number)}:7001` };
    const prefix = cluster.network.prefix(agent.number);
    async function runProgram(): Promise<string> {
      const [program, ...words] = [...prefix, process.execPath, "--input-type=module", "--eval", PROGRAM];
      return (await promisify(execFile)(program, words, { env: { ...process.env, ...environment } })).stdout;
    }

    const file = join(server.directory, "web.toml");
    await writeFile(file, '[[vm]]\nname = "web"\nimage = "disk"\n');
    const applied = await runCli(["apply", "-f", file, "--wait"], { prefix, environment });
    assert.equal(applied.exitCode, 0, applied.stderr);
    assert.match((await server.cli(["applies"])).stdout, /web\.toml +user ci +succeeded/);
    assert.equal(await runProgram(), "web\n");

    await server.json(["access", "revoke", "ci"]);
    assert.match(await runProgram(), /access of user ci was revoked/);
  }));
