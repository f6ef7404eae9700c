import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import type { Socket } from "node:net";
import { afterEach, beforeEach, describe, it } from "node:test";
import type { GuardianClient, SerialStream } from "#guardian/guardian-client.ts";
import { encodeFrameHeader, readFrames } from "#guardian/protocol.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createDiskLogFiles } from "./vm-log.ts";

describe("a VM's log", () => {
  let dataDir: string;
  let logDir: string;
  const directories = () => ({ vmsDir: join(dataDir, "vms"), logsDir: join(dataDir, "vm-logs") });
  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), "blixard-log-"));
    logDir = join(dataDir, "vms", "vm");
    await mkdir(logDir, { recursive: true });
  });
  afterEach(() => rm(dataDir, { recursive: true }));

  const clock = createSystemClock();
  const textOf = (pieces: readonly { readonly data: Uint8Array }[]): string =>
    Buffer.concat(pieces.map(({ data }) => data)).toString();

  it("keeps files of other parts when the VM's directory is removed, and leaves nothing behind", async () => {
    const files = createDiskLogFiles({ ...directories(), client: () => assert.fail("no guardian is needed"), clock });
    await writeFile(join(logDir, "serial-0.log"), "hello");
    await files.rename("vm", "serial-0.log", "1-0.log");
    await rm(logDir, { recursive: true });
    await files.append("vm", "1-0.log", Buffer.from(" world"));
    assert.deepEqual(await files.vmIds(), ["vm"]);
    assert.deepEqual(await files.list("vm"), [{ name: "1-0.log", sizeBytes: 11 }]);
    assert.equal(String(await files.read("vm", "1-0.log", 4, 100)), "o world");
    await files.remove("vm", "1-0.log");
    assert.deepEqual(await files.vmIds(), []);
    await assert.rejects(files.list("../vm"), { code: "INVALID_ARGUMENT" });
  });

  it("can be followed without gaps or repetitions, even if the guardian dies", async () => {
    const streams: PassThrough[] = [];
    const offsets = [5, 15];
    /** Each connection finds the log at the next offset. */
    async function openSerial(): Promise<SerialStream> {
      const stream = new PassThrough();
      streams.push(stream);
      const offset = offsets[streams.length - 1] ?? 15;
      return { offset, frames: readFrames(stream), socket: stream as unknown as Socket };
    }
    const send = (stream: PassThrough | undefined, offset: number, text: string): void => {
      stream?.write(Buffer.concat([encodeFrameHeader(offset, text.length), Buffer.from(text)]));
    };
    await writeFile(join(logDir, "serial-0.log"), "01234");
    const controller = new AbortController();
    const chunks: { offset: number; data: Uint8Array }[] = [];
    const client = async (): Promise<GuardianClient> => ({ openSerial }) as unknown as GuardianClient;
    const { signal } = controller;
    const following = (async () => {
      const log = createDiskLogFiles({ ...directories(), client, clock }).follow("vm", 0, signal);
      for await (const chunk of log) chunks.push(chunk);
    })();
    await waitFor("the first connection", () => streams.length === 1);
    send(streams[0], 5, "56789");
    await waitFor("live output", () => textOf(chunks) === "0123456789");
    // The guardian dies; what the guest wrote meanwhile is in the file.
    await writeFile(join(logDir, "serial-0.log"), "0123456789abcde");
    streams[0]?.destroy();
    await waitFor("the next connection", () => streams.length === 2);
    send(streams[1], 20, "uv");
    await waitFor("output behind a gap", () => textOf(chunks) === "0123456789abcdeuv");
    assert.equal(chunks.at(-1)?.offset, 20);
    controller.abort();
    await following;
  });
});
