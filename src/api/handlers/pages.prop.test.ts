import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { BlixardError } from "#base/errors.ts";
import { MAXIMUM_ITEMS_READ, MAXIMUM_PAGE_BYTES, parsePageRequest, readPage, selectPage } from "./pages.ts";

const names = fc.uniqueArray(fc.stringMatching(/^[a-z][a-z0-9-]{0,10}$/), { maxLength: 60 });
const megabyte = 2 ** 20;

test("the pages contain every item once, in order, with any page size", () => {
  fc.assert(
    fc.property(names, fc.integer({ min: 1, max: 70 }), fc.boolean(), (items, pageSize, limited) => {
      const seen: string[] = [];
      let pageToken = "";
      do {
        const request = parsePageRequest({ pageSize, pageToken });
        const page = selectPage(items, request, { nameOf: String, bytesOf: () => (limited ? megabyte : 0) });
        assert.ok(page.items.length <= pageSize);
        if (limited) assert.ok(page.items.length * megabyte <= MAXIMUM_PAGE_BYTES);
        seen.push(...page.items);
        pageToken = page.nextToken;
      } while (pageToken !== "");
      assert.deepEqual(
        seen,
        items.toSorted((left, right) => (left < right ? -1 : 1)),
      );
    }),
  );
});

test("a filter finds the few matching items of a large list without reading it at once", () => {
  const items = Array.from({ length: 100_000 }, (_, index) => `vm-${String(index).padStart(6, "0")}`);
  const found: string[] = [];
  let pageToken = "";
  do {
    const request = parsePageRequest({ pageSize: 0, pageToken });
    const rest = items.values().filter((name) => request.after === undefined || name > request.after);
    let itemsRead = 0;
    const matches = (name: string): boolean => ++itemsRead > 0 && name.endsWith("99999");
    const page = readPage(rest, request, { nameOf: String, matches });
    assert.ok(itemsRead <= MAXIMUM_ITEMS_READ + 1);
    found.push(...page.items);
    pageToken = page.nextToken;
  } while (pageToken !== "");
  assert.deepEqual(found, ["vm-099999"]);
});

test("any page token is either understood or refused with INVALID_ARGUMENT", () => {
  fc.assert(
    fc.property(fc.string(), fc.nat(5000), (pageToken, pageSize) => {
      try {
        parsePageRequest({ pageSize, pageToken });
      } catch (error) {
        assert.ok(error instanceof BlixardError && error.code === "INVALID_ARGUMENT");
      }
    }),
  );
});
