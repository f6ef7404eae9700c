import assert from "node:assert/strict";
import { test } from "node:test";
import { assertWrongTypesRefused } from "#test/support/wrong-types.ts";
import { readMachineUsage } from "../machine/machine-usage.ts";
import { anInstanceNote } from "#test/support/instance-note.ts";
import { query } from "./qmp-query.ts";

test("a reply of QEMU with a wrong type is an error that names the command and the field", async () => {
  await assert.rejects(
    query(async () => [{ id: "copy", status: 1 }], "query-jobs"),
    { code: "HYPERVISOR_FAILED", message: /query-jobs cannot be read: "\[0\]\.status" is not a string/ },
  );
});

test("no reply of QEMU makes a VM's usage anything but numbers", async () => {
  const stats = { rd_bytes: 1, wr_bytes: 2, rd_operations: 3, wr_operations: 4 };
  await assertWrongTypesRefused([{ "node-name": "disk0", stats }], "HYPERVISOR_FAILED", async (json) => {
    const execute = async (command: string) => (command === "query-blockstats" ? JSON.parse(json || "null") : []);
    const { disks } = await readMachineUsage({
      vmId: "a",
      pid: process.pid,
      note: anInstanceNote({ disks: ["root"] }),
      execute,
    });
    for (const { name: _name, ...counts } of disks) assert.ok(Object.values(counts).every(Number.isInteger));
  });
});
