import assert from "node:assert/strict";
import { test } from "node:test";
import { describeHiddenRange } from "./vm-network.ts";

test("an egress range that the user network hides is reported with the way around", () => {
  for (const range of ["10.0.2.40/32", "10.0.2.0/24", "10.0.0.0/16"])
    assert.match(describeHiddenRange(["192.168.0.0/16", range]) ?? "", new RegExp(`${range} .* a private network`));
  assert.equal(describeHiddenRange(["10.0.0.0/8", "10.0.1.0/24", "10.1.0.0/16"]), undefined);
});
