import assert from "node:assert/strict";
import { test } from "node:test";
import { parseHostName, parseRoutePath } from "./host-name.ts";

test("a host name is stored as clients send it", () => {
  const names = ["Shop.Example.COM.", "bücher.example", "*.Example.com", "localhost", "1.example"];
  assert.deepEqual(
    names.map((name) => parseHostName(name, "host")),
    ["shop.example.com", "xn--bcher-kva.example", "*.example.com", "localhost", "1.example"],
  );
});

test("addresses, parts of URLs, other wildcards and punctuation are not host names", () => {
  for (const text of [
    ...[
      "",
      ".",
      "a..b",
      "a.b..",
      "-a.b",
      "a_b.c",
      `${"a".repeat(64)}.b`,
      `${"a.".repeat(127)}b`,
      "192.0.2.1",
      "0x7f.1",
    ],
    ...["a.b:80", "a.b/c", "http://a.b", "a@b.c", "%61.b", "*", "*.com", "*a.b.c", "a.*.c", "*.*.b.c"],
    ...Array.from(" \t\n#\"'\\${};,⑴", (character) => `a${character}b.c`),
  ])
    assert.throws(() => parseHostName(text, "host"), { code: "INVALID_ARGUMENT" }, text);
});

test("a path has whole segments, and is kept as browsers send it", () => {
  assert.deepEqual(
    ["", "/", "/API/v1/", "/.well-known", "/café", "/caf%c3%a9", "/a b", "/a%20b"].map((path) =>
      parseRoutePath(path, "path"),
    ),
    ["/", "/", "/API/v1", "/.well-known", "/caf%C3%A9", "/caf%C3%A9", "/a%20b", "/a%20b"],
  );
  for (const text of [
    "api",
    "//",
    "/a//b",
    "/a/../b",
    "/.",
    "/%2e%2e",
    "/a%2Fb",
    "/a%0A",
    ...Array.from("\n#?%*\"'\\${};,\u200B", (character) => `/a${character}`),
  ])
    assert.throws(() => parseRoutePath(text, "path"), { code: "INVALID_ARGUMENT" }, text);
});
