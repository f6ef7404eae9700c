/** Tests the figures of docs/reference/limits.md at their limits and just beyond them, through each way in. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { createApplyScene } from "#test/support/apply-scene.ts";
import type { Check } from "#test/support/limits/boundary.ts";
import { checksOfData } from "#test/support/limits/checks-of-data.ts";
import { checksOfObjects } from "#test/support/limits/checks-of-objects.ts";
import { checksOfVms } from "#test/support/limits/checks-of-vms.ts";
import { otherChecks } from "#test/support/limits/other-checks.ts";

const read = (path: string): string => readFileSync(join(import.meta.dirname, "../..", path), "utf8");
const checks = [checksOfVms, checksOfObjects, checksOfData, otherChecks].flatMap((some) =>
  Object.entries<readonly Check[]>(some),
);

test("each row of the page of limits has its checks in test/support/limits/", () => {
  // The tables of shared resources name their tests themselves.
  const [page = ""] = read("docs/reference/limits.md").split("\n## Shared on each node");
  const rows = new Set(page.matchAll(/^\| (?!what \|)(.+?) \|/gm).map(([, what]) => what));
  const checked = new Set(checks.map(([row]) => row));
  assert.deepEqual([...rows.symmetricDifference(checked)], []);
});

test("the tests exist to which a row leaves its limit", () => {
  const named = checks.flatMap(([, own]) => own.filter((check) => "file" in check));
  assert.deepEqual(
    named.filter(({ file, title }) => !read(`${file}.test.ts`).includes(title)),
    [],
  );
});

for (const [row, own] of checks) {
  for (const { what, limit, step = 1, named, needsTrust = false, ways } of own.filter((check) => "ways" in check)) {
    describe(`${row}: ${what}`, () => {
      for (const [way, attempt] of Object.entries(ways)) {
        test(`${way} refuses more and names the limit, and accepts the limit itself`, async (context) => {
          const scene = await createApplyScene(context, { trust: needsTrust });
          const refusal = (await attempt(scene, limit + step)) ?? assert.fail("it is accepted beyond the limit");
          const figure = new RegExp(`(?<![\\w.:,/-])(?:${limit}|${limit.toLocaleString("en-US")})(?![\\w:-])`);
          assert.match(refusal, named ?? figure);
          assert.equal(await attempt(scene, limit), undefined);
        });
      }
    });
  }
}
