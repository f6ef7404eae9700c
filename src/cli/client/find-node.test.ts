import assert from "node:assert/strict";
import { chmod, chown, mkdir, mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { inspect } from "node:util";
import { resolveRunDirectory } from "#config/paths.ts";
import { BlixardError } from "#base/errors.ts";
import { findNode } from "./find-node.ts";

const nothing = { endpoint: undefined, dataDir: undefined, tokenFile: undefined, context: undefined };

async function inDirectory(fn: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-find-"));
  try {
    await fn(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

/** Somebody who is not root: this user, or one that root makes the owner. */
async function giveToUser(directory: string): Promise<number> {
  const userId = process.getuid?.() || 7;
  if (process.getuid?.() === 0) await chown(directory, userId, userId);
  return userId;
}

test("an endpoint is a unix socket or an http address, from the option or the environment", async () => {
  const host = { environment: { BLIXARD_ENDPOINT: "http://127.0.0.1:7001" }, workingDirectory: "/" };
  assert.deepEqual(await findNode({ ...nothing, endpoint: "unix:/run/x.sock" }, host), {
    kind: "unix",
    path: "/run/x.sock",
  });
  assert.deepEqual(await findNode(nothing, host), { kind: "tcp", url: "http://127.0.0.1:7001", token: undefined });
  for (const endpoint of [
    "x",
    "https://h:1",
    "http://u:p@h:1",
    "http://h:1/path",
    "unix:",
    `unix:/${"x".repeat(107)}`,
  ]) {
    await assert.rejects(
      findNode({ ...nothing, endpoint }, host),
      (error) => error instanceof BlixardError && error.code === "USAGE",
      endpoint,
    );
  }
});

test("BLIXARD_CONTEXT selects a cluster, also in a shell that says where the node of this machine is", async () => {
  const environment = {
    HOME: "/nowhere",
    BLIXARD_CONTEXT: "staging",
    BLIXARD_ENDPOINT: "http://127.0.0.1:7001",
    BLIXARD_DATA_DIR: "/var/lib/blixard",
  };
  const host = { environment, workingDirectory: "/" };
  await assert.rejects(findNode(nothing, host), { message: "there is no context staging" });
  assert.equal((await findNode({ ...nothing, endpoint: "http://h:1" }, host)).kind, "tcp");
});

test("a token for an HTTP address is read from a file, and never shown", () =>
  inDirectory(async (directory) => {
    const tokenFile = join(directory, "token");
    await writeFile(tokenFile, "swordfish\n");
    const address = await findNode(
      { ...nothing, endpoint: "http://h:1", tokenFile },
      { environment: {}, workingDirectory: "/" },
    );
    assert.ok(address.kind === "tcp");
    assert.equal(address.token?.reveal(), "swordfish");
    assert.doesNotMatch(JSON.stringify(address), /swordfish/);
  }));

test("the permissions of a token file that everybody can read are corrected, with a warning", () =>
  inDirectory(async (directory) => {
    const tokenFile = join(directory, "token");
    await writeFile(tokenFile, "swordfish\n");
    await chmod(tokenFile, 0o644);
    const warnings: string[] = [];
    const target = { ...nothing, endpoint: "http://h:1", tokenFile };
    await findNode(target, { environment: {}, workingDirectory: "/" }, async (message) => void warnings.push(message));
    assert.match(warnings.join(), /other users could read the token file/);
    assert.equal((await stat(tokenFile)).mode & 0o777, 0o600);
  }));

test("a token file with other content is refused, without showing the token", () =>
  inDirectory(async (directory) => {
    const tokenFile = join(directory, "token");
    await writeFile(tokenFile, "swordfish\n\n# of node-1\n", { mode: 0o600 });
    await assert.rejects(
      findNode({ ...nothing, endpoint: "http://h:1", tokenFile }, { environment: {}, workingDirectory: "/" }),
      (error) =>
        error instanceof BlixardError && error.message.includes(tokenFile) && !inspect(error).includes("swordfish"),
    );
  }));

test("a node is found by its data directory: from the option, the environment, or the working directory", () =>
  inDirectory(async (directory) => {
    const environment = { XDG_RUNTIME_DIR: join(directory, "xdg"), BLIXARD_DATA_DIR: join(directory, "other") };
    const userId = await giveToUser(directory);
    const host = { environment, workingDirectory: directory, userId };
    const run = resolveRunDirectory(join(directory, "data"), environment, userId);
    await mkdir(run, { recursive: true });
    await giveToUser(environment.XDG_RUNTIME_DIR);
    await writeFile(
      join(run, "endpoints.json"),
      JSON.stringify({ nodeId: "n", api: { unix: "/run/api.sock", tcp: "127.0.0.1:1" } }),
    );
    assert.deepEqual(await findNode({ ...nothing, dataDir: "data" }, host), { kind: "unix", path: "/run/api.sock" });
    await assert.rejects(findNode(nothing, host), /no node is running with the data directory .*other/);
  }));

test("a node whose configuration file moves its directories is found without options", () =>
  inDirectory(async (directory) => {
    const file = join(directory, "blixard.toml");
    const host = { environment: { BLIXARD_CONFIG: file }, workingDirectory: "/", userId: await giveToUser(directory) };
    // Only the node has the token of another service.
    const rest = '[observability.tracing]\nheaders = { token = "${env:ONLY_THE_NODE_HAS_IT}" }\n';
    await writeFile(file, `[node]\ndata_dir = "data"\nrun_dir = "run"\n${rest}`);
    await assert.rejects(findNode(nothing, host), {
      message: `no node is running with the data directory ${directory}/data`,
    });
    await mkdir(join(directory, "run"));
    await writeFile(join(directory, "run/endpoints.json"), JSON.stringify({ api: { unix: "/run/api.sock" } }));
    await giveToUser(join(directory, "run"));
    assert.deepEqual(await findNode(nothing, host), { kind: "unix", path: "/run/api.sock" });
  }));

test("an endpoints file without an address is an error that names the file", () =>
  inDirectory(async (directory) => {
    const environment = { BLIXARD_NODE__RUN_DIR: directory };
    for (const content of ["", "{", "[]", "{}", '{"api":null}', '{"api":{"unix":7}}']) {
      await writeFile(join(directory, "endpoints.json"), content);
      await assert.rejects(
        findNode({ ...nothing, dataDir: "/d" }, { environment, workingDirectory: "/", userId: 7 }),
        (error) =>
          error instanceof BlixardError && error.code === "NODE_UNREACHABLE" && error.message.includes(directory),
        content,
      );
    }
  }));
