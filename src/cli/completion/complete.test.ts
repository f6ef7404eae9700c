import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeNode } from "#test/support/fake-node.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { runCli } from "../run-cli.ts";
import { completeWords } from "./complete.ts";

const names = {
  vm: ["web", "worker", "db"],
  image: ["demo"],
  template: ["web-ready"],
  node: ["node-1"],
  logs: ["web"],
  context: ["local"],
} as const;
const complete = (...words: string[]): Promise<readonly string[]> =>
  completeWords(words, async (kind) => (typeof kind === "string" ? names[kind] : [`a-${kind.kind}`]));

test("nouns, verbs and options are completed", async () => {
  assert.deepEqual(await complete("v"), ["vm", "volume"]);
  assert.ok((await complete("")).includes("completion"));
  assert.deepEqual(await complete("vm", "re"), ["restart", "renew-kernel", "resume"]);
  assert.deepEqual(await complete("vm", "create", "--mem"), ["--memory"]);
  assert.ok((await complete("vm", "create", "--")).includes("--on-node-loss"));
  assert.deepEqual(await complete("completion", ""), ["bash", "zsh", "fish"]);
  assert.deepEqual(await complete("cluster", "t"), ["test", "token"]);
  assert.deepEqual(await complete("cluster", "token", ""), ["create", "list", "revoke"]);
  assert.deepEqual(await complete("cluster", "token", "create", "--role", "no"), ["node"]);
});

test("values are completed: words, names that the node knows, files", async () => {
  assert.deepEqual(await complete("vm", "create", "web", "--restart", ""), ["never", "on-failure", "always"]);
  assert.deepEqual(await complete("vm", "create", "web", "--restart=on"), ["--restart=on-failure"]);
  assert.deepEqual(await complete("vm", "get", "w"), ["web", "worker"]);
  assert.deepEqual(await complete("vm", "stop", "web", "d"), ["db"]);
  assert.deepEqual(await complete("vm", "get", "--data-dir", "/x", "w"), ["web", "worker"]);
  assert.deepEqual(await complete("--context", "prod", "-o", "json", "vm", "get", "w"), ["web", "worker"]);
  assert.deepEqual(await complete("help", "vm", "cre"), ["create"]);
  assert.deepEqual(await complete("vm", "create", "web", "--image", ""), ["demo"]);
  assert.deepEqual(await complete("node", "cordon", ""), ["node-1"]);
  assert.deepEqual(await complete("config", "check", ""), [":files"]);
  assert.deepEqual(await complete("vm", "list", "--data-dir", ""), [":directories"]);
});

test("nothing is completed where no word is possible", async () => {
  for (const words of [
    ["vm", "get", "web", ""],
    ["nonsense", ""],
    ["vm", "nonsense", ""],
    ["__proto__", "x"],
    ["vm", "create", "--label", ""],
  ]) {
    assert.deepEqual(await complete(...words), [], words.join(" "));
  }
});

test("without a node, no names are completed, and no error is printed", async () => {
  const io = new FakeCliIo({ environment: { BLIXARD_NODE__RUN_DIR: "/nonexistent" } });
  assert.equal(await runCli(["__complete", "vm", "get", ""], io), 0);
  assert.equal(io.output + io.errors, "");
});

test("names come from the node that the command line selects", async () => {
  await using node = await FakeNode.start({ vms: { listVms: () => ({ vms: [{ name: "web" }, { name: "db" }] }) } });
  const io = new FakeCliIo();
  await runCli(["__complete", "vm", "stop", "--endpoint", `unix:${node.socketPath}`, ""], io);
  assert.equal(io.output, "web\ndb\n");
});
