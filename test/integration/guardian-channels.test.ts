/** Consoles and channels of guests under a real guardian, with small programs instead of QEMU. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, it } from "node:test";
import { listSegments, readSerialTail } from "#guardian/serial-log.ts";
import { contentOf, encodeOutput, outputOf, parseFrames } from "#model/log/log-frames.ts";
import { useGuardianBench } from "#test/support/guardian-bench.ts";
import { waitFor } from "#test/support/wait-for.ts";

describe("under a guardian", () => {
  const bench = useGuardianBench();
  const { ensure, guest, logText, exitOf } = bench;

  describe("serial consoles", () => {
    it("send output to all readers, and input to the guest", async () => {
      const { client } = await ensure();
      await client.spawn(await guest("vm-a", "echo first; read line; echo got $line; read line; exit 0"));
      await waitFor("the first line", async () => (await logText("vm-a")) === "first\n");
      const logDir = join(bench.root, "vms/vm-a");
      const console = await client.openSerial({ vmId: "vm-a", logDir, instanceId: "vm-a-1" });
      const follower = await client.openSerial({ vmId: "vm-a", logDir });
      console.socket.write("this\n");
      const { value: shown } = await console.frames[Symbol.asyncIterator]().next();
      assert.equal(String(shown.data), "got this\n");
      const { value: logged } = await follower.frames[Symbol.asyncIterator]().next();
      assert.deepEqual([logged.offset, String(outputOf(parseFrames(logged.data)))], [follower.offset, "got this\n"]);
      follower.socket.destroy();
    });

    it("are logged with times and beside records, also a prompt and last words without a line break", async () => {
      const { client } = await ensure();
      const startTimeMs = Date.now();
      const command = await guest("vm-a", "printf 'login: '; read line; printf bye");
      const { vmId, logDir, instanceId } = command;
      await client.spawn(command);
      await waitFor("the prompt", async () => (await logText(vmId)) === "login: ");
      await client.writeRecords({ vmId, logDir, records: ["paid"] });
      (await client.openSerial({ vmId, logDir, instanceId })).socket.write("\n");
      await exitOf(instanceId);
      await assert.rejects(client.writeRecords({ vmId, logDir, records: ["late"] }), /the guest has ended/);
      const frames = parseFrames(await readFile(join(logDir, "serial-0.log")));
      const texts = frames.map((frame) => `${frame.kind} ${contentOf(frame).toString()}`);
      // The empty frame keeps readers from joining the last words with the next boot.
      assert.deepEqual(texts, ["output login: ", "record paid", "output bye", "output "]);
      assert.ok(frames.every(({ timeMs }) => startTimeMs <= timeMs && timeMs <= Date.now()));
    });

    it("are counted once if their log cannot be written", async () => {
      const { client } = await ensure();
      const command = await guest("vm-a", "read line; echo lost");
      const { vmId, logDir, instanceId } = command;
      await client.spawn(command);
      const { socket } = await client.openSerial({ vmId, logDir, instanceId });
      await rm(logDir, { recursive: true });
      socket.write("\n");
      await exitOf(instanceId);
      const bytes = encodeOutput(Date.now(), Buffer.from("lost\n")).length;
      assert.deepEqual([await client.takeLostBytes(), await client.takeLostBytes()], [bytes, 0]);
    });

    it("end with the instance, while readers of the log continue with the next one", async () => {
      const { client } = await ensure();
      const command = await guest("vm-a", "read line; echo $line");
      const logDir = command.logDir;
      await client.spawn(command);
      const follower = await client.openSerial({ vmId: "vm-a", logDir });
      const texts: string[] = [];
      const following = (async () => {
        for await (const frame of follower.frames)
          texts.push(`${frame.offset}:${outputOf(parseFrames(frame.data)).toString()}`);
      })().catch(() => "closed");
      for (const instanceId of ["vm-a-1", "vm-a-2"]) {
        await client.spawn({ ...command, instanceId });
        const console = await client.openSerial({ vmId: "vm-a", logDir, instanceId });
        console.socket.write(`${instanceId}\n`);
        const frames = await Array.fromAsync(console.frames);
        assert.equal(frames.map((frame) => frame.data.toString()).join(""), `${instanceId}\n`);
        console.socket.destroy();
        await exitOf(instanceId);
      }
      await waitFor("both", () => texts.length === 2);
      assert.deepEqual(texts, ["0:vm-a-1\n", "24:vm-a-2\n"]);
      follower.socket.destroy();
      assert.equal(await following, "closed");
    });

    it("do not let a guest fill the disk while no daemon runs", async () => {
      const { client } = await ensure();
      await client.spawn(await guest("vm-a", "yes 0123456789abcdef | head -c 24000000; echo; echo the end; read line"));
      client.close();
      const dir = join(bench.root, "vms/vm-a");
      const size = async (): Promise<number> =>
        (await listSegments(dir)).reduce((sum, segment) => sum + segment.sizeBytes, 0);
      await waitFor("the end of the flood", async () => {
        assert.ok((await size()) <= 16 * 1024 * 1024);
        return (await readSerialTail(dir)).endsWith("the end\n");
      });
      assert.ok((await size()) >= 8 * 1024 * 1024, "the newest half is kept");
      assert.match((await logText("vm-a")).slice(-20), /\nthe end\n$/);
      for (const name of await readdir(dir)) assert.equal((await stat(join(dir, name))).mode & 0o777, 0o600);
    });

    it("skip bytes for slow readers, report how many, and do not slow the guest down", async () => {
      const { client } = await ensure();
      const total = 12_000_000;
      await client.spawn(
        await guest("vm-a", `read line; yes | head -c ${total - 4}; echo end; while read line; do echo done; done`),
      );
      const logDir = join(bench.root, "vms/vm-a");
      const slow = await client.openSerial({ vmId: "vm-a", logDir, instanceId: "vm-a-1" });
      slow.socket.write("go\n");
      await waitFor("the whole output", async () => (await readSerialTail(logDir)).endsWith("end\n"));
      let end = 0;
      let skipped = 0;
      const reading = (async () => {
        for await (const frame of slow.frames) {
          skipped += frame.offset - end;
          end = frame.offset + frame.data.length;
          if (end > total) return;
        }
      })();
      // It gets output again when its queue is empty.
      await waitFor("output from behind the gap", () => {
        slow.socket.write("more\n");
        return end > total;
      });
      await reading;
      assert.ok(skipped > total / 2, `${skipped} bytes were skipped`);
    });
  });

  describe("channels", () => {
    it("store what the guest sends until a daemon reads it, and survive daemons", async () => {
      const { client } = await ensure();
      const script = "echo early >&3; while read line <&3; do echo $line $line >&3; done";
      await client.spawn(await guest("vm-a", script, { channels: ["agent"] }));
      const first = await client.openChannel("vm-a-1", "agent");
      assert.equal(String(await once(first, "data")), "early\n");
      first.write("one\n");
      assert.equal(String(await once(first, "data")), "one one\n");
      client.close();
      const second = await (await ensure()).client.openChannel("vm-a-1", "agent");
      await once(first, "close");
      second.write("two\n");
      assert.equal(String(await once(second, "data")), "two two\n");
      second.destroy();
    });

    it("make a guest wait if it sends too much and nobody reads it", async () => {
      const { client } = await ensure();
      const script = "(yes >&3) & echo up; read line; kill %1 2>/dev/null; exit 0";
      const report = await client.spawn(await guest("vm-a", script, { channels: ["agent"] }));
      await waitFor("the guest", async () => (await logText("vm-a")) === "up\n");
      const memoryKib = async (): Promise<number> =>
        Number(/VmRSS:\s+(\d+)/.exec(await readFile(`/proc/${client.hello.identity.pid}/status`, "utf8"))?.[1]);
      const before = await memoryKib();
      await Promise.all(Array.from({ length: 100 }, () => client.list()));
      assert.ok((await memoryKib()) - before < 50_000);
      const console = await client.openSerial({
        vmId: "vm-a",
        logDir: join(bench.root, "vms/vm-a"),
        instanceId: report.instanceId,
      });
      console.socket.write("end\n");
      assert.equal((await exitOf("vm-a-1")).exit?.channelTails["agent"]?.slice(-4), "y\ny\n");
    });

    it("have lower descriptor numbers than the files that are opened for the guest", async () => {
      const { client } = await ensure();
      const secret = join(bench.root, "secret");
      await writeFile(secret, "content\n");
      await client.spawn(await guest("vm-a", "cat <&4", { channels: ["qmp"], files: [secret] }));
      await exitOf("vm-a-1");
      assert.equal(await logText("vm-a"), "content\n");
      const missing = await guest("vm-b", "cat <&3", { files: [join(bench.root, "none")] });
      await assert.rejects(client.spawn(missing), { code: "INTERNAL", message: /none/ });
    });

    it("are refused for guests that do not exist", async () => {
      const { client } = await ensure();
      await assert.rejects(client.openChannel("nobody", "qmp"), { code: "GUEST_CHANNEL_UNAVAILABLE" });
    });
  });
});
