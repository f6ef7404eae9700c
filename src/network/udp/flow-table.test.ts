import assert from "node:assert/strict";
import { test } from "node:test";
import { FlowTable } from "./flow-table.ts";

test("a flood of new clients ends only idle flows of its own project, and leaves room for another one", () => {
  const table = new FlowTable(5);
  function add(project: string, key: string): void {
    const displaced = table.add({ project, key });
    if (displaced !== undefined) assert.ok(table.delete(displaced));
  }
  add("quiet", "early");
  add("flooded", "busy");
  for (let client = 1; client <= 100; client++) {
    add("flooded", `${client}`);
    table.use({ project: "flooded", key: "busy" });
  }
  add("quiet", "late");
  assert.deepEqual(
    table.list().map(({ key }) => key),
    ["early", "late", "99", "100", "busy"],
  );
});
