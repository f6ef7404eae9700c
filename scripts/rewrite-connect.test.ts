import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { rewriteConnect } from "./rewrite-connect.ts";

const repositoryDir = join(import.meta.dirname, "..");
const REWRITTEN = ["--import", "./test/support/rewrite-connect-hook.ts"];
const compiled = (body: string): string => `return __asyncGenerator(this, arguments, function* () { ${body} });`;

describe("a compiled generator", () => {
  test("becomes a real one, with the parameters of the functions around it", async () => {
    const body = `yield yield __await(yield __await(first));
      yield __await(yield* __asyncDelegator(__asyncValues(source)));
      yield yield __await(rest.length);`;
    const code = rewriteConnect(`export function prepend(first, ...rest) {
      return function (source) { ${compiled(body)} };
    }`);
    const { prepend } = (await import(`data:text/javascript,${encodeURIComponent(code)}`)) as {
      readonly prepend: (...values: readonly unknown[]) => (source: readonly string[]) => AsyncIterable<unknown>;
    };
    assert.deepEqual(await Array.fromAsync(prepend(Promise.resolve("a"), 1, 2)(["b", "c"])), ["a", "b", "c", 2]);
  });

  const others = {
    "a variable of its function": `function f() { const a = 1; ${compiled("yield a;")} }`,
    "a function that is declared beside it": `function f() { function g() {} ${compiled("yield g;")} }`,
    "the name of its function expression": `const f = function g() { ${compiled("yield g;")} };`,
    "a parameter that changes": `function f(a) { later(() => a++); ${compiled("yield a;")} }`,
    "a part of a parameter": `function f({ a }) { ${compiled("yield a;")} }`,
    "`this`": `function f() { ${compiled("yield this;")} }`,
    "`arguments`": `function f() { ${compiled("yield arguments[0];")} }`,
  };
  for (const [what, code] of Object.entries(others)) {
    test(`stays as it is if it uses ${what}`, () => assert.equal(rewriteConnect(code), code));
  }
});

test("only functions that are assigned to properties are wrapped", () => {
  assert.equal(
    rewriteConnect("a.b = () => (c[d] = function () {}); e = () => f; g.h = i;"),
    "a.b = Object(() => (c[d] = Object(function () {}))); e = () => f; g.h = i;",
  );
});

describe("after it was rewritten, Connect", () => {
  test("creates no generator functions while it serves a call", () => {
    for (const name of ["async-iterable.js", "invoke-implementation.js"]) {
      const path = join(repositoryDir, "node_modules/@connectrpc/connect/dist/esm/protocol", name);
      assert.doesNotMatch(rewriteConnect(readFileSync(path, "utf8")), /__asyncGenerator\(this/, name);
    }
  });

  test("passes the tests of the API's protocols", () => {
    assert.match(runNode(...REWRITTEN, "test/integration/api-protocols.test.ts"), /pass [1-9]/);
  });

  test("lets the API free most of a call's memory without a full garbage collection", () => {
    const heap = ["--no-incremental-marking", "--initial-old-space-size=500", "--max-semi-space-size=8"];
    const measure = (...options: readonly string[]): number =>
      Number(runNode("--expose-gc", ...heap, ...options, "test/support/measure-call-memory.ts"));
    const [published, rewritten] = [measure(), measure(...REWRITTEN)];
    assert.ok(rewritten < published / 6, `${rewritten} bytes of each call stay, and ${published} without the rewrite`);
  });
});

function runNode(...args: readonly string[]): string {
  const env = { ...process.env, NODE_TEST_CONTEXT: undefined };
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd: repositoryDir, env, encoding: "utf8" });
  assert.equal(status, 0, stdout + stderr);
  return stdout;
}
