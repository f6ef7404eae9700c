/** The journal of a real Debian guest. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startOtlpReceiver } from "#test/support/otlp-receiver.ts";
import { makeSshKey } from "#test/support/ssh-guest.ts";
import { TestNode } from "#test/support/test-node.ts";
import { buildDebianImage } from "./debian-image.ts";

/** A user's first entry gets a new file. Here, that happens while journalctl is in the middle of older entries. */
const LOG_WHILE_BEHIND = `reader=$(pidof journalctl)
kill -STOP $reader
for line in $(seq 100); do printf '%030000d\\n' $line; done | logger --size 40000 --tag filler
journalctl --sync
written=$(grep wchar /proc/$reader/io)
kill -CONT $reader
while grep -qx "$written" /proc/$reader/io; do :; done
kill -STOP $reader
setpriv --reuid 1234 logger --tag late "of a new user"
logger --tag late "of root"
journalctl --sync
kill -CONT $reader`;

test("the journal arrives from the boot on, also the first entry of a user, and continues where it was after a restart of the daemon", async () => {
  await using receiver = await startOtlpReceiver();
  await using node = await TestNode.start({ environment: { OTEL_EXPORTER_OTLP_ENDPOINT: receiver.grpcEndpoint } });
  const { kernelPath, initrdPath, diskPath } = await buildDebianImage("bookworm");
  const files = ["--kernel", kernelPath, "--initrd", initrdPath, "--disk", diskPath];
  await node.json(["image", "import", "debian", ...files, "--cmdline", "root=/dev/vda rw console=ttyS0"]);
  const key = `${makeSshKey(node.directory, "ada@laptop").path}.pub`;
  const settings = ["--image", "debian", "--memory", "512MiB", "--ssh-key", key, "--guest-telemetry", "journal"];
  await node.json(["vm", "create", "web", ...settings, "--boot-timeout", "20m", "--timeout", "20m", "--wait"]);
  const bodiesOf = (service: string) =>
    receiver.logs
      .filter(({ resource }) => resource["service.name"] === service && resource["blixard.vm.name"] === "web")
      .map(({ body }) => String(body));
  async function log(message: string): Promise<void> {
    const { exitCode, stderr } = await node.cli(["vm", "exec", "web", "--", "logger", "--tag", "shop", message]);
    assert.equal(exitCode, 0, stderr);
    await receiver.waitFor(() => bodiesOf("shop").includes(message)).catch(describeGuest);
  }
  async function describeGuest(cause: unknown): Promise<never> {
    const questions = "journalctl --identifier shop --identifier systemd-journald; grep -a journalctl /proc/*/cmdline";
    const { stdout, stderr } = await node.cli(["vm", "exec", "web", "--", "sh", "-c", questions]);
    const last = receiver.logs.slice(-20).map(({ body }) => String(body));
    throw new Error(["The guest has:", stdout, stderr, "These logs came last:", ...last].join("\n"), { cause });
  }

  await log("two\nlines");
  const behind = await node.cli(["vm", "exec", "web", "--user", "0", "--", "sh", "-ec", LOG_WHILE_BEHIND]);
  assert.equal(behind.exitCode, 0, behind.stderr);
  await log("second");
  assert.deepEqual(bodiesOf("late"), ["of a new user", "of root"]);
  assert.equal(bodiesOf("filler").length, 100);
  await node.endDaemon();
  await node.startDaemon();
  await log("third");
  assert.deepEqual(
    bodiesOf("shop").filter((body) => body !== "second"),
    ["two\nlines", "third"],
  );
  assert.equal(bodiesOf("kernel").filter((body) => body.startsWith("Linux version")).length, 1);
});
