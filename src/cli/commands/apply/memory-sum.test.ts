import assert from "node:assert/strict";
import { test } from "node:test";
import { parseFile } from "../../file/read-file.ts";
import { memoryLines } from "./memory-sum.ts";

const FILE = `[[vm]]
name = "db"
memory = "1GiB"
[[group]]
name = "web"
count = 4
[[group]]
name = "worker"
memory = "512MiB"
max = 2
[[job]]
name = "migrate"
`;

test("the sum has every member that a group may get, and is shown only when the plan changes it", () => {
  const { tables } = parseFile("shop.toml", FILE, {});
  const linesAfter = (kind: string) => memoryLines(tables, [{ kind, action: "create", fields: [] }]);
  assert.deepEqual(linesAfter("group"), ["Memory: 3 GiB for 7 VMs, and 256 MiB for jobs while they run."]);
  assert.deepEqual(linesAfter("network"), []);
});
