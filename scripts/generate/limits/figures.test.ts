import assert from "node:assert/strict";
import { test } from "node:test";
import { duration, figures, setting, shareOfSlots, size, textOf } from "./figures.ts";

test("the page of limits shows values of the code with their units", () => {
  const cell = figures`${20_000} files with ${size(2 ** 28)}, for ${duration(86_400_000)} or ${duration(90_000)}`;
  assert.equal(textOf(cell), "20,000 files with 256 MiB, for 1 day or 90 seconds");
  assert.equal(textOf(setting("api.max_request_size", size)), "4 MiB (`api.max_request_size`)");
  assert.equal(shareOfSlots(8), 4);
});

test("the page of limits refuses a typed figure, and a key that does not exist", () => {
  assert.throws(() => textOf("at most 8"), /Export its constant/);
  assert.throws(() => figures`${8}, or 16 with IPv6`, /Export its constant/);
  assert.throws(() => setting("api.max_nothing"), /not a key/);
  assert.equal(textOf("HTTP/2 over IPv6"), "HTTP/2 over IPv6");
});
