/** A Debian with cloud-init and systemd gets secrets. Needs minutes without KVM. */
import assert from "node:assert/strict";
import { hash, randomUUID } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { findTexts } from "#test/support/find-secrets.ts";
import { TestNode } from "#test/support/test-node.ts";
import { buildDebianImage } from "./debian-image.ts";

/** cloud-init runs this right after it has started Blixard's agent. */
const USER_DATA = "#cloud-config\nbootcmd:\n  - md5sum </etc/app/key >/run/seen\n";

test("user data, services and commands find the secrets, and the guest's disk does not have them", async () => {
  await using node = await TestNode.start();
  const image = await buildDebianImage("bookworm");
  const files = ["--kernel", image.kernelPath, "--initrd", image.initrdPath, "--disk", image.diskPath];
  await node.json(["image", "import", "debian", ...files, "--cmdline", "root=/dev/vda rw console=ttyS0"]);
  const random = randomUUID();
  const value = `${random} it's "$HOME" \`id\` \\\n# second line `;
  const path = join(node.directory, "input");
  await writeFile(path, value);
  await node.json(["secret", "create", "key", "--from-file", path]);
  await writeFile(path, USER_DATA);
  const settings = "--memory 512MiB --secret KEY=key --secret /etc/app/key=key --boot-timeout 20m --timeout 20m --wait";
  await node.json(["vm", "create", "web", "--image", "debian", "--user-data", path, ...settings.split(" ")]);

  const script = `cat /run/seen; printenv KEY; (unset KEY; . /run/blixard/secrets.env; printf '%s\\n' "$KEY")
systemd-run --quiet --pipe --property=EnvironmentFile=/run/blixard/secrets.env printenv KEY; sync`;
  const { stdout, stderr } = await node.cli(["vm", "exec", "web", "--", "sh", "-c", script], { timeoutMs: 300_000 });
  assert.equal(stdout, `${hash("md5", value)}  -\n${`${value}\n`.repeat(3)}`, stderr);
  assert.deepEqual(await findTexts([random], [node.dataDirectory, await node.runDirectory()]), []);
});
