/**
 * Follows the tutorial "Bring your Compose file" with real guests. Debian's nginx, PostgreSQL and Redis stand in for its
 * images, and buildah builds `examples/shop/` into its application. `production.test.ts` follows its last steps.
 */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { ContainerVm } from "#test/support/container-vm.ts";
import { startRegistryDouble } from "#test/support/registry-double.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { openComposeTutorial } from "./support/compose-tutorial.ts";
import { type ClusterMachine, withCluster } from "./support/test-cluster.ts";

test("a Compose file moves in, survives a dead machine with every row, is traced, and a bad version goes back", (context) =>
  withCluster(context, { nodes: 3, nodesAtFirst: 1, driver: "qemu" }, async (cluster) => {
    await using registry = await startRegistryDouble();
    const first = cluster.machine(1);
    const tutorial = await openComposeTutorial(cluster, registry);
    const follow = (machine: ClusterMachine) => tutorial.run(machine, tutorial.nextBlock());
    const ask = (machine: ClusterMachine, options: string) =>
      waitFor(`the answer to curl ${options}`, async () => {
        const answer = await tutorial.attempt(machine, `curl --fail --max-time 40 ${options} localhost:8080/orders`);
        return answer.exitCode === 0 && answer.output;
      });
    /** The worker removes each upload when Redis has its content. Resolves with the list there. */
    async function awaitUploads(machine: ClusterMachine, count: number): Promise<string> {
      const line = ["compose", "-p", "shop", "exec", "queue", "redis-cli", "lrange", "uploads", "0", "-1"];
      return waitFor(`${count} uploads in Redis`, async () => {
        const { exitCode, stdout } = await machine.node.cli(line);
        return exitCode === 0 && stdout.split("\n").length > count && stdout.trim() !== "" && stdout;
      });
    }

    assert.match(await follow(first), /^\[vm.programs.worker\]$/m);
    const movedIn = await follow(first);
    assert.match(movedIn, /\+ vm shop-queue[^]*run 1 of job shop-migrate succeeded[^]*^order 1 by/m);
    assert.match(movedIn, /^shop-web .* worker .* Up .*\(healthy\)/m);
    assert.match(await follow(first), /^ tea$/m);
    assert.equal(await awaitUploads(first, 1), "moved-in\n");
    await tutorial.run(first, "blixard diff -f compose.yaml");

    await cluster.addRemaining();
    const second = cluster.machine(2);
    const listVolumes = tutorial.nextBlock();
    await waitFor("the copies of all volumes", async () => {
      const { output } = await tutorial.attempt(second, listVolumes);
      return output.match(/(?<!NOT )protected by a copy/g)?.length === 3;
    });
    await ask(second, "--data item=coffee");
    const rows = await ask(second, "");
    assert.match(rows, /^\d+ coffee\n[^]*1 tea\n$/);
    await first.crash();
    assert.equal(await ask(second, ""), rows);
    await new ContainerVm(second.node, "shop-web").shell("echo later >/app/new && mv /app/new /app/uploads/");
    assert.equal(await awaitUploads(second, 2), "moved-in\nlater\n");

    const [, traceId = ""] = /in trace (\w+)/.exec(await follow(second)) ?? [];
    await waitFor("the trace from the edge to the query", async () => {
      const { stdout } = await second.node.cli(["vm", "trace", "--id", traceId]);
      return /blixard-edge.*\n.*POST \/orders.*\n[^]*INSERT/.test(stdout);
    });

    const allRows = await ask(second, "");
    await writeFile(join(tutorial.folder, "bin/server"), "#!/bin/sh\necho 'The stock list is missing.'\nexit 3\n");
    const ship = tutorial.nextBlock();
    const { exitCode, output } = await tutorial.attempt(second, ship);
    assert.equal(exitCode, 1, output);
    assert.match(output, /The stock list is missing\./);
    assert.equal(await ask(second, ""), allRows);
    await writeFile(join(tutorial.folder, "bin/server"), "#!/bin/sh\necho 'The list is back.'\nexec ./shop\n");
    assert.match(await tutorial.run(second, `${ship}blixard compose logs web`), /^web +\| The list is back\./m);
    assert.equal(await ask(second, ""), allRows);
    assert.equal(tutorial.blocks.length, 0, "every command of this part has run");
  }));
