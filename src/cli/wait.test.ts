import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdir, rename, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { describe, test } from "node:test";
import type { DescService } from "@bufbuild/protobuf";
import type { HandlerContext } from "@connectrpc/connect";
import { ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { BackupService } from "#gen/api/blixard/v1/backup_pb.ts";
import { GroupService } from "#gen/api/blixard/v1/group_pb.ts";
import { JobRunState, JobService } from "#gen/api/blixard/v1/job_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { ENDPOINTS_FILE, NODE_FILE } from "#config/paths.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { fakeVm, runningVm, runOn } from "#test/support/fake-vm.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { allCommands } from "./all-commands.ts";
import { runCli } from "./run-cli.ts";
import { waitOptions } from "./wait.ts";

const environment = { BLIXARD_SILENCE_LIMIT: "1s" };
const SILENCE = /^error: the node has not answered since 20\S+Z \(\S+ ago\), so it is unknown whether /m;

async function freeze(_request: unknown, { signal }: HandlerContext): Promise<never> {
  await once(signal, "abort");
  throw signal.reason;
}

/** It accepts every request, and never answers a watch. */
function acceptAll({ methods }: DescService, response: object) {
  async function* watch(request: unknown, context: HandlerContext) {
    yield await freeze(request, context);
  }
  return Object.fromEntries(
    methods.map(({ localName, methodKind }) => [localName, methodKind === "unary" ? () => response : watch]),
  );
}

const entries = Object.entries(allCommands);
const commands = await Promise.all(entries.map(async ([name, load]) => ({ name, ...(await load()) })));
// The options and the exit codes of `blixard compose` are those of Docker Compose.
const waiting = commands.filter(
  ({ name, options }) => !name.startsWith("compose ") && ("wait" in options || name.endsWith(" wait")),
);

describe(
  "every command that waits has the same options, and ends with 3 if the node goes silent",
  { concurrency: true },
  () => {
    assert.ok(waiting.length >= 20);
    for (const { name, options, arguments: expected } of waiting) {
      test(name, async () => {
        assert.equal(options["wait"] ?? waitOptions.wait, waitOptions.wait);
        assert.equal(options["timeout"], waitOptions.timeout);
        let volumeReads = 0;
        let jobReads = 0;
        const begun = { plan: {}, apply: { id: "1", state: ApplyState.RELEASING } };
        const object = { metadata: { name: "web" }, spec: {} };
        const job = { ...object, assigned: { runs: [{ number: 1, state: JobRunState.RUNNING }] } };
        await using node = await FakeNode.start({
          vms: { ...acceptAll(VmService, { vm: fakeVm() }), ...(name === "group delete" && { listVms: freeze }) },
          groups: { ...acceptAll(GroupService, object), getGroup: freeze },
          jobs: {
            ...acceptAll(JobService, job),
            getJob: (request, context) => (jobReads++ === 0 && name === "job wait" ? job : freeze(request, context)),
          },
          backups: acceptAll(BackupService, { id: "1" }),
          nodes: { drainNode: () => ({}), getDrain: freeze },
          cluster: { replaceAuthorities: () => ({}), getAuthorities: freeze },
          volumes: {
            getVolume: (request, context) =>
              volumeReads++ === 0 ? { status: { vm: "web" } } : freeze(request, context),
          },
          apply: { apply: async () => begun, undoApply: () => begun, getApply: freeze },
        });
        const file = join(node.directory, "web.toml");
        await writeFile(file, '[[vm]]\nname = "web"\nimage = "demo"\n');
        const words = [
          ...name.split(" "),
          ...Object.entries(expected)
            .filter(([, { optional, afterDashes }]) => !optional && !afterDashes)
            .map(([argument]) => (argument === "count" ? "2" : "web")),
          ...(name === "group update" ? ["--count", "2"] : []),
          ...("file" in options ? ["--file", file] : []),
          ...["wait", "yes"].flatMap((flag) => (flag in options ? `--${flag}` : [])),
        ];
        const { exitCode, io } = await runOn(node, words, { environment });
        assert.match(io.errors, SILENCE);
        assert.equal(exitCode, 3);
      });
    }
  },
);

test("a stream ends with 3 if its node is frozen, and goes on if it is only quiet", async () => {
  let checks = 0;
  const quietLongEnough = Promise.withResolvers<void>();
  await using node = await FakeNode.start({
    vms: {
      async *watchVms(request, context) {
        await quietLongEnough.promise;
        yield { event: { case: "changed", value: runningVm } };
        await freeze(request, context);
      },
    },
    health: {
      check(request, context) {
        if (++checks <= 4) return {};
        quietLongEnough.resolve();
        return freeze(request, context);
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["vm", "watch"], { environment });
  assert.match(io.output, /web is running/);
  assert.match(io.errors, /the node does not answer .*has not answered for 1s/s);
  assert.equal(exitCode, 3);
});

test("a command that waits can begin while its node restarts, but not where no node has run", async () => {
  await using node = await FakeNode.start({
    vms: {
      startVm: () => ({ vm: runningVm }),
      async *watchVms() {
        yield { event: { case: "changed", value: runningVm } };
      },
    },
  });
  const endpoints = join(dirname(node.socketPath), ENDPOINTS_FILE);
  await rename(endpoints, `${endpoints}.away`);
  const mistyped = await runOn(node, ["vm", "start", "web", "--wait"]);
  assert.match(mistyped.io.errors, /^error: no node is running/);

  await mkdir(node.dataDirectory);
  await writeFile(join(node.dataDirectory, NODE_FILE), "{}");
  const io = new FakeCliIo({ environment: node.environment });
  const running = runCli(["vm", "start", "web", "--wait"], io);
  await waitFor("the command to wait", () => io.errors.includes("trying again"));
  await rename(`${endpoints}.away`, endpoints);
  assert.equal(await running, 0, io.errors);
});

test("a wrong limit of silence ends the command before it changes anything", async () => {
  await using node = await FakeNode.start({});
  const { exitCode } = await runOn(node, ["vm", "stop", "web", "-w"], { environment: { BLIXARD_SILENCE_LIMIT: "1" } });
  assert.deepEqual([exitCode, node.calls], [2, []]);
});

test("with several VMs, a silent node ends the whole command after one limit", async () => {
  await using node = await FakeNode.start({ vms: acceptAll(VmService, { vm: fakeVm() }) });
  const { exitCode, io } = await runOn(node, ["vm", "start", "a", "b", "c", "--wait"], { environment });
  assert.equal(exitCode, 3);
  assert.match(io.errors, SILENCE);
});

describe("a request that takes long", () => {
  const SNAPSHOT = ["vm", "snapshot", "create", "web", "before"];

  test("ends with 3 if the node is frozen", async () => {
    await using node = await FakeNode.start({ vms: { createVmSnapshot: freeze }, health: { check: freeze } });
    const { exitCode, io } = await runOn(node, SNAPSHOT, { environment });
    assert.equal(exitCode, 3);
    assert.match(io.errors, SILENCE);
  });

  test("may take longer than the limit of silence while the node is healthy", async () => {
    const done = Promise.withResolvers<object>();
    let checks = 0;
    await using node = await FakeNode.start({
      vms: { createVmSnapshot: () => done.promise },
      health: {
        check() {
          // There are at most 30 within the limit.
          if (++checks === 40) done.resolve({});
          return {};
        },
      },
    });
    const { exitCode, io } = await runOn(node, SNAPSHOT, { environment: { BLIXARD_SILENCE_LIMIT: "2s" } });
    assert.equal(exitCode, 0, io.errors);
  });

  test("is sent again with the same operation ID when its connection breaks", async () => {
    const operationIds: string[] = [];
    await using node: FakeNode = await FakeNode.start({
      vms: {
        createVmSnapshot({ operationId }) {
          if (operationIds.push(operationId) < 8) node.dropConnections();
          return {};
        },
      },
    });
    const { exitCode, io } = await runOn(node, SNAPSHOT);
    assert.equal(exitCode, 0, io.errors);
    assert.deepEqual([operationIds.length, new Set(operationIds).size], [8, 1]);
  });
});
