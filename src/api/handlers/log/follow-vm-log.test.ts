import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { followVmLog, type FollowVmLogOptions } from "./follow-vm-log.ts";

type Cache = FollowVmLogOptions["cache"];
type ReadLog = ReturnType<FollowVmLogOptions["machinesOf"]>["readLog"];

/** A cluster with one VM. */
function aCluster() {
  let vm: { readonly nodeId: string | undefined } | undefined = { nodeId: "node-1" };
  let next = Promise.withResolvers<void>();
  const cache = {
    snapshot: () => ({ placements: new Map(vm === undefined ? [] : [["vm", { value: vm }]]), vm: () => vm }),
    async *subscribe(signal: AbortSignal) {
      const ended = once(signal, "abort");
      while (!signal.aborted) {
        const { promise } = next;
        yield {};
        await Promise.race([promise, ended]);
      }
    },
  };
  return {
    cache: cache as unknown as Cache,
    nodeOfVm: () => vm?.nodeId,
    change(to: typeof vm) {
      vm = to;
      next.resolve();
      next = Promise.withResolvers();
    },
  };
}

test("a followed log continues when the VM moves to another node, and ends when the VM is deleted", async () => {
  const { cache, change, nodeOfVm } = aCluster();
  let isKnown = false;
  const readLog: ReadLog = async function* (_vmId, { tailLines }, signal) {
    const nodeId = nodeOfVm();
    if (nodeId === "node-2" && !isKnown) {
      isKnown = true;
      throw new BlixardError("VM_NOT_ON_NODE", "the node has not seen the placement yet");
    }
    yield { data: Buffer.from(`${nodeId} ${tailLines}`), skippedBytes: 0 };
    await once(signal, "abort");
    // The connection to another node ends in this way.
    if (nodeId === "node-1") throw new BlixardError("CANCELLED", "the call has ended");
  };
  const clock = { ...createSystemClock(), delay: () => Promise.resolve() };
  const options = { vmId: "vm", tail: { tailBytes: 0, tailLines: 5 }, machinesOf: () => ({ readLog }), cache, clock };
  const log = followVmLog(options, new AbortController().signal);
  const read = async (): Promise<string> => String((await log.next()).value?.data);
  assert.equal(await read(), "node-1 5");
  const second = read();
  change({ nodeId: undefined });
  change({ nodeId: "node-2" });
  assert.equal(await second, "node-2 undefined");
  const end = log.next();
  change(undefined);
  assert.equal((await end).done, true);
});

test("a followed log waits while its node does not answer, and continues where it was", async () => {
  const end = { epoch: 1, offset: 5 };
  let calls = 0;
  const readLog: ReadLog = async function* (_vmId, { after }) {
    calls++;
    if (calls === 1) yield { data: Buffer.from("first"), skippedBytes: 0, end };
    if (calls <= 3) throw new BlixardError("NODE_UNREACHABLE", "node-1 does not answer");
    yield { data: Buffer.from(`after ${after?.offset}`), skippedBytes: 0 };
  };
  const clock = { ...createSystemClock(), delay: () => Promise.resolve() };
  const options = {
    vmId: "vm",
    tail: { tailBytes: 0 },
    machinesOf: () => ({ readLog }),
    cache: aCluster().cache,
    clock,
  };
  const chunks = await Array.fromAsync(followVmLog(options, new AbortController().signal));
  assert.deepEqual(
    chunks.map(({ data }) => String(data)),
    ["first", "after 5"],
  );
});

test("a log that cannot be read at first is an error, and one that its reader leaves ends", async () => {
  const { cache } = aCluster();
  const clock = createSystemClock();
  const refuse: ReadLog = () => {
    throw new BlixardError("VM_NOT_ON_NODE", "the VM waits for a node");
  };
  const reader = new AbortController();
  const read = (readLog: ReadLog) =>
    followVmLog(
      { vmId: "vm", tail: { tailBytes: 0 }, machinesOf: () => ({ readLog }), cache, clock },
      reader.signal,
    ).next();
  await assert.rejects(read(refuse), { code: "VM_NOT_ON_NODE" });
  const left = read(async function* (_vmId, _options, signal) {
    yield* await once(signal, "abort").then(() => []);
  });
  reader.abort();
  assert.equal((await left).done, true);
});
