import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { MAXIMUM_SNAPSHOTS, noSnapshots, type SnapshotChange, type SnapshotRecord } from "../rules/vm-snapshot.ts";
import { succeeds } from "#base/waiting.ts";
import { changeSnapshots, finishSnapshots, type SnapshotDisks } from "./change-snapshots.ts";

const CRASH = new Error("the daemon has crashed");

/** Two disks with a text each. Their snapshots are durable, like the record. */
class Disks implements SnapshotDisks {
  record: SnapshotRecord = noSnapshots;
  state: "running" | "suspended" | "stopped" = "stopped";
  content = { root: "old", data: "old" };
  readonly saved = { root: new Map<string, string>(), data: new Map<string, string>() };
  /** Number of effects until the crash. */
  remaining = Number.POSITIVE_INFINITY;

  #effect(): void {
    if (this.remaining-- <= 0) throw CRASH;
  }

  readRecord = async (): Promise<SnapshotRecord> => this.record;
  writeRecord = async (record: SnapshotRecord): Promise<void> => {
    this.#effect();
    this.record = record;
  };
  readState = async () => this.state;
  list = async (): Promise<readonly string[]> => ["root", "data"];
  take = async (tag: string) => {
    for (const disk of ["root", "data"] as const) {
      this.#effect();
      this.saved[disk].set(tag, this.content[disk]);
    }
    return "stopped" as const;
  };
  contains = async (disk: string, tag: string): Promise<boolean> =>
    this.saved[disk === "root" ? "root" : "data"].has(tag);
  restore = async (tag: string): Promise<void> => {
    for (const disk of ["root", "data"] as const) {
      this.#effect();
      this.content[disk] = this.saved[disk].get(tag) ?? assert.fail(`${disk} has no ${tag}`);
    }
  };
  discard = async (tag: string): Promise<boolean> => {
    try {
      for (const disk of ["root", "data"] as const) {
        this.#effect();
        this.saved[disk].delete(tag);
      }
      return true;
    } catch {
      return false;
    }
  };

  get names(): readonly string[] {
    return this.record.snapshots.map(({ name }) => name);
  }

  get tagCount(): number {
    return Math.max(this.saved.root.size, this.saved.data.size);
  }
}

const clock = { now: () => 1_000 };
const change = (kind: SnapshotChange["kind"], name: string, operationId = `${kind}-${name}`): SnapshotChange => ({
  kind,
  name,
  operationId,
});

async function write(disks: Disks, text: string): Promise<void> {
  disks.content = { root: text, data: text };
}

describe("snapshots", () => {
  it("bring all disks back, again and again", async () => {
    const disks = new Disks();
    await changeSnapshots(disks, change("create", "first"), clock);
    await write(disks, "new");
    await changeSnapshots(disks, change("create", "second"), clock);
    for (const [name, text] of [
      ["first", "old"],
      ["second", "new"],
      ["first", "old"],
    ] as const) {
      await changeSnapshots(disks, change("restore", name, crypto.randomUUID()), clock);
      assert.deepEqual(disks.content, { root: text, data: text });
    }
    await changeSnapshots(disks, change("delete", "first"), clock);
    assert.deepEqual([disks.names, disks.tagCount], [["second"], 1]);
  });

  for (const kind of ["create", "restore", "delete"] as const) {
    it(`happen completely or not at all if the daemon crashes at any moment: ${kind}`, async () => {
      let crashes = 0;
      for (let effects = 0; ; effects++) {
        const disks = new Disks();
        if (kind !== "create") await changeSnapshots(disks, change("create", "one", "before"), clock);
        await write(disks, "new");
        disks.remaining = effects;
        await succeeds(changeSnapshots(disks, change(kind, "one"), clock));
        const hasCrashed = disks.remaining < 0;
        // The next daemon, before the VM starts.
        disks.remaining = Number.POSITIVE_INFINITY;
        await finishSnapshots(disks);
        const { root, data } = disks.content;
        assert.equal(root, data, `the disks are of one moment after ${effects} effects`);
        assert.equal(disks.tagCount, disks.names.length, `nothing is left after ${effects} effects`);
        // The command is repeated, with the same ID.
        await changeSnapshots(disks, change(kind, "one"), clock);
        assert.deepEqual(disks.names, kind === "delete" ? [] : ["one"]);
        assert.equal(disks.content.root, kind === "restore" ? "old" : "new");
        if (!hasCrashed) break;
        crashes++;
      }
      assert.ok(crashes > 3);
    });
  }

  it("cannot be restored under a guest, nor taken from one that is suspended", async () => {
    const disks = new Disks();
    await changeSnapshots(disks, change("create", "one"), clock);
    const first = await changeSnapshots(disks, change("restore", "one", "id"), clock);
    disks.state = "running";
    await assert.rejects(changeSnapshots(disks, change("restore", "one"), clock), { code: "VM_STATE_CONFLICT" });
    assert.deepEqual(await changeSnapshots(disks, change("restore", "one", "id"), clock), first, "a late retry");
    disks.state = "suspended";
    await assert.rejects(changeSnapshots(disks, change("restore", "one"), clock), { code: "VM_STATE_CONFLICT" });
    await assert.rejects(changeSnapshots(disks, change("create", "two"), clock), { code: "VM_STATE_CONFLICT" });
    await changeSnapshots(disks, change("delete", "one"), clock);
    assert.deepEqual(disks.names, []);
  });

  it("are changed once for each operation id", async () => {
    const disks = new Disks();
    const first = await changeSnapshots(disks, change("create", "one", "id"), clock);
    await changeSnapshots(disks, change("delete", "one"), clock);
    assert.deepEqual(await changeSnapshots(disks, change("create", "one", "id"), clock), first);
    assert.deepEqual(disks.names, []);
    await assert.rejects(changeSnapshots(disks, change("create", "two", "id"), clock), { code: "OPERATION_ID_REUSED" });
  });

  it("have names of their own, and a maximum number", async () => {
    const disks = new Disks();
    for (let index = 0; index < MAXIMUM_SNAPSHOTS; index++) {
      await changeSnapshots(disks, change("create", `s${index}`), clock);
    }
    await assert.rejects(changeSnapshots(disks, change("create", "s0", "again"), clock), {
      code: "SNAPSHOT_NAME_TAKEN",
    });
    await assert.rejects(changeSnapshots(disks, change("create", "more"), clock), { code: "VM_STATE_CONFLICT" });
    await assert.rejects(changeSnapshots(disks, change("restore", "more"), clock), { code: "SNAPSHOT_NOT_FOUND" });
    assert.equal(disks.tagCount, MAXIMUM_SNAPSHOTS);
  });
});
