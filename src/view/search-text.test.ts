import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSearchText } from "./search-text.ts";

test("spaces and commas separate labels, and the other words stay text", () => {
  for (const typed of ["team=shop tier=web", "team=shop,tier=web", " team=shop, tier=web "])
    assert.deepEqual(parseSearchText(typed), { labels: { team: "shop", tier: "web" }, text: "" }, typed);
  assert.deepEqual(parseSearchText("db team=shop"), { labels: { team: "shop" }, text: "db" });
});

test("every value that --label accepts can be searched", () => {
  const { labels } = parseSearchText('empty= zones=a,b url=x=y owner="Web Team" pairs="a=1,b=2"');
  assert.deepEqual(labels, { empty: "", zones: "a,b", url: "x=y", owner: "Web Team", pairs: "a=1,b=2" });
});

test("two values for one key are refused, as in the CLI", () => {
  assert.throws(() => parseSearchText("team=shop team=blog"), /"team" is given twice/);
});
