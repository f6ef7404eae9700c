import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { createManualClock } from "#test/support/manual-clock.ts";
import { watchBootSector } from "./boot-sector.ts";

interface Seen {
  readonly readBytes: number;
  readonly code?: string;
  readonly signature?: string;
  readonly output?: string;
}

/** Whether the watch says that there is nothing to boot, when this is what it sees for half a minute. */
async function judge({ readBytes, code = "0x00000000", signature = "0xaa55", output = "" }: Seen): Promise<boolean> {
  const clock = createManualClock();
  const watching = watchBootSector(
    {
      clock,
      execute: async (command, args) => {
        if (command === "query-blockstats") return [{ stats: { rd_bytes: readBytes } }, {}];
        const isCode = String(args?.["command-line"]).endsWith("0x7c00");
        return isCode ? `0000000000007c00: ${code} ${code}\r\n` : `0000000000007dfe: ${signature}\r\n`;
      },
      readLastOutput: async () => output,
    },
    new AbortController().signal,
  );
  await clock.advance(60_000);
  return watching;
}

describe("a disk counts as not bootable", () => {
  it("if its boot sector has a partition table and no code", async () => {
    assert.equal(await judge({ readBytes: 512 }), true);
  });

  it("if its boot sector only prints a message", async () => {
    const output = "Booting from Hard Disk...\r\nThis is not a bootable disk.  Please insert a bootable floppy\r\n";
    assert.equal(await judge({ readBytes: 512, code: "0x1234", output }), true);
  });

  it("unless it boots", async () => {
    assert.equal(await judge({ readBytes: 512, code: "0x1234" }), false);
    assert.equal(await judge({ readBytes: 1_000_000, output: "Missing operating system" }), false);
    assert.equal(await judge({ readBytes: 0, signature: "0x0000" }), false);
  });
});
