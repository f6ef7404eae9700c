import assert from "node:assert/strict";
import { readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";

test("an export goes through a link, and one disk goes to standard output", async () => {
  await using node = await FakeNode.start({
    backups: {
      async *exportVm({ disks }) {
        for (const name of disks.length > 0 ? disks : ["root", "data"]) {
          yield { message: { case: "disk", value: { name, sizeBytes: 4n } } };
          yield { message: { case: "data", value: Buffer.from(name) } };
        }
      },
    },
  });
  const run = async (...words: string[]) => (await runOn(node, ["vm", "export", "db", ...words])).io;
  const [file, link] = [join(node.directory, "file"), join(node.directory, "link")];
  await Promise.all([writeFile(file, "old"), symlink(file, link)]);
  assert.match((await run(link)).errors, /already exists/);
  await run(link, "--force");
  assert.deepEqual([await readFile(file, "utf8"), await readFile(`${link}-data.qcow2`, "utf8")], ["root", "data"]);
  assert.equal((await run("/dev/stdout", "--disk", "data")).output, "data");
  assert.match((await run("/dev/stdout")).errors, /takes only one disk/);
});
