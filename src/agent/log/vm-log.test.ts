import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { encodeOutput } from "#model/log/log-frames.ts";
import type { VmAssignment } from "#model/vm/vm.ts";
import { vmLogLimits } from "#model/vm/vm-log.ts";
import { createMemoryLogFiles } from "#runtime/log-files.ts";
import { noPeerNodes } from "#test/support/agent-fixtures.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import type { ReadLogOptions } from "../machines.ts";
import { createLogCourier } from "./log-courier.ts";
import { readVmLog } from "./read-log.ts";

/** A frame has five bytes more than its text. */
const framed = (text: string): string => encodeOutput(1, Buffer.from(text)).toString();

/** The node of a VM in its third placement. */
async function aNode(t: TestContext, files: Readonly<Record<string, string>> = {}) {
  const clock = createManualClock();
  const logFiles = createMemoryLogFiles(clock);
  const assignment = { vmId: "vm", epoch: 3 } as VmAssignment;
  for (const [name, text] of Object.entries(files)) await logFiles.append("vm", name, Buffer.from(framed(text)));
  const courier = createLogCourier({
    ...{ logFiles, clock, peerNodes: noPeerNodes, telemetry: createMemoryTelemetry(), stopped: t.signal },
    findVm: () => ({ assignment }),
    controlPlane: { findLogDestination: async () => ({ kind: "later" }) },
  });
  return {
    ...{ logFiles, clock },
    leave: () => courier.leave(assignment),
    receive: (epoch: number, offset: number, text: string, isLast = false) =>
      courier.receive("vm", { epoch, offset, data: Buffer.from(text), isLast }),
    /** Gaps are in brackets. */
    async read(options: Partial<ReadLogOptions> = {}): Promise<string> {
      const log = readVmLog(
        { logFiles, vmId: "vm", epoch: 3, clock },
        { follow: false, tailBytes: 0, ...options },
        t.signal,
      );
      const gapOf = (gap: string | number): string => (gap === 0 ? "" : `[${gap}]`);
      return (await Array.fromAsync(log))
        .map((chunk) => gapOf(chunk.missingNodeId ?? chunk.skippedBytes) + Buffer.from(chunk.data).toString())
        .join("");
    },
  };
}

describe("a VM's log", () => {
  test("is empty for a VM that never ran", async (t) => {
    assert.equal(await (await aNode(t)).read(), "");
  });

  test("contains the stored output, and the number of dropped bytes", async (t) => {
    const { read } = await aNode(t, { "1-100.log": "hello ", "serial-0.log": "world", "serial-19.log": "!" });
    assert.equal(await read(), "[100]hello world[9]!");
    assert.equal(await read({ tailBytes: 1 }), "!");
    assert.equal(await read({ tailBytes: 8 }), "o world[9]!");
  });

  test("says how much could not be written at its end, but only once to a reader that continues", async (t) => {
    const { read } = await aNode(t, { "serial-0.log": "hello", "serial-19.log": "" });
    assert.equal(await read(), "hello[9]");
    assert.equal(await read({ tailLines: 1 }), "hello[9]");
    assert.equal(await read({ after: { epoch: 3, offset: 19 } }), "");
  });

  test("has the right last lines, however they are split over files and nodes", async (t) => {
    const { read, logFiles } = await aNode(t, { "1-0.log": "one\ntwo\nth", "1-15.end": "", "2-0.log": "ree\n\n" });
    assert.equal(await read({ tailLines: 0 }), "");
    assert.equal(await read({ tailLines: 1 }), "\n");
    assert.equal(await read({ tailLines: 2 }), "three\n\n");
    assert.equal(await read({ tailLines: 3 }), "two\nthree\n\n");
    for (const tailLines of [4, 5, 1000]) assert.equal(await read({ tailLines }), "one\ntwo\nthree\n\n");
    logFiles.write("vm", "login: ");
    await logFiles.writeRecords("vm", ["a record is no output"]);
    assert.equal(await read({ tailLines: 1 }), "login: ");
  });

  test("repeats nothing that another node sends twice, or sends back", async (t) => {
    const { read, receive } = await aNode(t, { "serial-0.log": "here" });
    const frame = framed("abcde");
    for (const [offset, text] of [
      [0, frame.slice(0, 6)],
      [0, frame.slice(0, 6)],
      [2, frame.slice(2)],
    ] as const)
      await receive(1, offset, text);
    await receive(3, 0, "he");
    // That node lost the end of its file with its power.
    const [part] = await receive(1, 4, "", true);
    assert.deepEqual(part, { epoch: 1, offset: 10, isComplete: true });
    assert.equal(await read(), "abcdehere");
  });

  test("waits a moment for a part that is on its way, and then says where it is", async (t) => {
    const { read, receive, clock } = await aNode(t, { "serial-0.log": "new" });
    const earlier = [{ epoch: 2, nodeId: "node-2", isExpected: true }];
    const early = read({ earlier });
    await clock.advance(11_000);
    assert.equal(await early, "[node-2]new");
    const patient = read({ earlier });
    await clock.advance(1_000);
    await receive(2, 0, framed("old "), true);
    await clock.advance(100);
    assert.equal(await patient, "old new");
  });

  test("continues if the VM stays after all, because a drain was called off", async (t) => {
    const { read, leave, logFiles } = await aNode(t, { "serial-0.log": "first " });
    await leave();
    logFiles.write("vm", "second");
    assert.equal(await read(), "first second");
    for (const _attempt of [1, 2]) await leave();
    assert.equal(await read(), "first second");
  });

  test("loses its oldest output beyond 16 MiB, on whichever node that was written", async (t) => {
    const mebibyte = 2 ** 20;
    const textOf = (letter: string, mebibytes: number): string => letter.repeat(1019 * 1024 * mebibytes);
    const logOf = (letter: string): string => framed(letter.repeat(1019)).repeat(1024);
    const { read, receive, logFiles } = await aNode(t);
    await logFiles.append("vm", "serial-0.log", Buffer.from(logOf("c").repeat(6)));
    await receive(1, 0, logOf("a"), true);
    for (let index = 0; index < 12; index++) await receive(2, index * mebibyte, logOf("b"), index === 11);
    const sizes = (await logFiles.list("vm")).map(({ sizeBytes }) => sizeBytes);
    assert.equal(
      sizes.reduce((sum, size) => sum + size),
      vmLogLimits.bytes,
    );
    const log = await read({ earlier: [{ epoch: 1, nodeId: "node-1", isExpected: false }] });
    assert.ok(log === `[${mebibyte}][${2 * mebibyte}]${textOf("b", 10)}${textOf("c", 6)}`);
  });
});
