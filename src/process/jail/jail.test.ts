import assert from "node:assert/strict";
import { once } from "node:events";
import { closeSync, openSync, readFileSync, readlinkSync } from "node:fs";
import { chmod, copyFile, mkdir, mkdtempDisposable, readFile, rename, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { findTool } from "../find-tool.ts";
import { isAlive, readFirstChild, readIdentity, readProcessStat } from "../identity.ts";
import { runCommand } from "../run.ts";
import { type ChildHandle, spawnProcess } from "../spawn.ts";
import { runCommandOrThrow } from "../tool-failure.ts";
import { jailProgram, type JailRules } from "./jail.ts";
import { filesOfEntry } from "./program-files.ts";
import { copyResolver } from "./resolver-copy.ts";
import { borrowUser, fixedUser } from "./user-ids.ts";

const tools = { path: process.env["PATH"] ?? "" };
const user = fixedUser("probes");
const timeoutMs = 60_000;

const jailed = (name: string, rules: Partial<JailRules> = {}) =>
  jailProgram(findTool(name, tools), { user, ...rules }, tools);

const runScript = (script: string, rules?: Partial<JailRules>): Promise<string> =>
  runCommandOrThrow({ ...jailed("sh", rules), args: ["-c", script], timeoutMs });

/** Runs the script when it gets a line. */
async function startWaiting(script = "", rules?: Partial<JailRules>): Promise<ChildHandle & AsyncDisposable> {
  const args = ["-c", `echo; read -r _; ${script}`];
  const child = await spawnProcess({ ...jailed("sh", rules), args, stdin: "pipe", stdout: "pipe" });
  assert.ok(child.stdout);
  await Promise.race([once(child.stdout, "data"), child.exited]);
  assert.ok(isAlive(child.identity), child.stderrTail());
  return {
    ...child,
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await child.exited;
    },
  };
}

describe("a program in the jail", () => {
  it("has its own user and namespaces, no capabilities, and a filter for system calls", async (context) => {
    if (!hasRoot(context)) return;
    await using child = await startWaiting();
    const status = readFileSync(`/proc/${child.pid}/status`, "utf8");
    assert.match(status, new RegExp(`^Uid:(\\t${user.uid}){4}\\nGid:(\\t${user.gid}){4}$`, "m"));
    assert.match(status, /^Groups:\s*$/m);
    assert.equal(status.match(/^Cap\w+:\t0{16}$/gm)?.length, 5);
    assert.match(status, /^NoNewPrivs:\t1\nSeccomp:\t2$/m);
    for (const kind of ["pid", "mnt", "net", "ipc", "uts"]) {
      assert.notEqual(readlinkSync(`/proc/${child.pid}/ns/${kind}`), readlinkSync(`/proc/self/ns/${kind}`), kind);
    }
  });

  it("can do nothing with a nominal capability, and makes no namespace in which it could", async (context) => {
    if (!hasRoot(context)) return;
    const starts = ["ip", "grep", "unshare"].map((name) => findTool(name, tools));
    const script = `grep CapPrm /proc/self/status
      ${starts[0]} link set lo up && echo changes its network
      unshare --net sh -c 'echo has a new network' || unshare --user --net sh -c 'echo has a new network'; true`;
    const shown = "CapPrm:\t0000000000001000\n";
    assert.equal(await runScript(script, { starts, capabilities: ["net_admin"] }), `${shown}changes its network\n`);
    assert.equal(await runScript(script, { starts, nominalCapabilities: ["net_admin"] }), shown);
  });

  it("succeeds in entering its own network only if the jail ignores that call", async (context) => {
    if (!hasRoot(context)) return;
    const starts = [findTool("nsenter", tools)];
    const script = "nsenter --net=/proc/self/ns/net sh -c 'echo entered'; true";
    assert.equal(await runScript(script, { starts }), "");
    assert.equal(await runScript(script, { starts, ignoresSetns: true }), "entered\n");
  });

  it("sees only itself, its libraries and two devices, and can write nowhere", async (context) => {
    if (!hasRoot(context)) return;
    const script = `echo /* /etc/* /dev/* /usr/bin/* /proc/[0-9]*
      for folder in / /dev /usr/lib; do (: >$folder/file) 2>/dev/null && echo "writes $folder"; done; true`;
    const seen = (await runScript(script)).trim().split(" ");
    const allowed =
      /^\/(bin|dev(\/null|\/urandom)?|etc(\/ld.so.cache)?|lib(64)?|proc(\/[12])?|usr(\/bin\/(\w*sh|setpriv))?)$/;
    assert.deepEqual(
      seen.filter((path) => !allowed.test(path)),
      [],
    );
  });

  it("changes its folder, and only reads the files that it was shown, also below a private folder", async (context) => {
    if (!hasRoot(context)) return;
    await using parent = await mkdtempDisposable(join(tmpdir(), "blixard-jail-"));
    const folder = join(parent.path, "own");
    const shown = join(parent.path, "shown");
    await mkdir(folder);
    for (const name of ["shown", "hidden"]) await writeFile(join(parent.path, name), `${name}\n`);
    for (const path of [folder, shown]) await chmod(path, 0o777);
    const script = `read -r text <../shown; echo $text >copy; (echo >../shown) 2>/dev/null || echo ../*`;
    assert.equal(await runScript(script, { folder, reads: [shown] }), "../own ../shown\n");
    assert.equal(await readFile(join(folder, "copy"), "utf8"), "shown\n");
  });

  it("cannot make namespaces, in which it would have capabilities again", async (context) => {
    if (!hasRoot(context)) return;
    const { stderr } = await runCommand({ ...jailed("unshare"), args: ["--user"], timeoutMs });
    assert.match(stderr, /unshare failed: Operation not permitted/);
  });

  it("reads a folder and changes one inside it, also if their path has a link, as /var/run is", async (context) => {
    if (!hasRoot(context)) return;
    await using parent = await mkdtempDisposable(join(tmpdir(), "blixard-jail-"));
    await mkdir(join(parent.path, "real/shown/own"), { recursive: true });
    await symlink("real", join(parent.path, "link"));
    const shown = join(parent.path, "link/shown");
    const folder = join(parent.path, "link/shown/own");
    for (const path of [shown, folder]) await chmod(path, 0o777);
    const script = ": >file; (: >../file) 2>/dev/null; echo ../* *";
    assert.equal(await runScript(script, { folder, reads: [shown] }), "../own file\n");
  });

  it("gets only the usual kinds of sockets, so that it cannot reach nftables or the keys of tunnels", async (context) => {
    if (!hasRoot(context)) return;
    // Numbers of the family, the type and the protocol: see socket(2).
    const calls = {
      unix: "socketpair(A, B, 1, 1, 0)",
      tcp: "socket(A, 2, 1, 6)",
      udp: "socket(A, 2, 2, 0)",
      routes: "socket(A, 16, 3, 0)",
      firewall: "socket(A, 16, 3, 12)",
      tunnels: "socket(A, 16, 3, 16)",
      multipath: "socket(A, 2, 1, 262)",
      // The kernel has another answer for this family, so it was not asked.
      pair: "socketpair(A, B, 2, 1, 0) || $! != 97",
    };
    const script = Object.entries(calls).map(([name, call]) => `print "${name} " if ${call};`);
    const made = await runCommandOrThrow({ ...jailed("perl"), args: ["-e", script.join("")], timeoutMs });
    assert.equal(made, "unix tcp udp routes ");
  });

  it("does not get a descriptor that the node has inherited", async (context) => {
    if (!hasRoot(context)) return;
    const options = { ...jailed("readlink"), args: ["/proc/self/fd/200"], timeoutMs };
    const source = `import { runCommand } from ${JSON.stringify(import.meta.resolve("../run.ts"))};
      process.stdout.write((await runCommand(${JSON.stringify(options)})).stdout);`;
    const folder = openSync(tmpdir(), "r");
    context.after(() => closeSync(folder));
    const extra = [...Array.from({ length: 197 }, () => "ignore" as const), folder];
    const args = ["--input-type=module", "--eval", source];
    assert.match(await runCommandOrThrow({ command: process.execPath, args, extra, timeoutMs }), /^socket:/);
  });

  it("finds the libraries of the setup's cache, whose root is a link", async (context) => {
    if (!hasRoot(context)) return;
    await using cache = await mkdtempDisposable(join(tmpdir(), "blixard-jail-"));
    for (const name of ["bin", "lib"]) await mkdir(join(cache.path, "generation/usr", name), { recursive: true });
    await symlink("generation", join(cache.path, "root"));
    const program = join(cache.path, "root/usr/bin/sh");
    const libraries = join(cache.path, "root/usr/lib");
    await copyFile(findTool("sh", tools), program);
    const cached = jailProgram(program, { user }, { ...tools, cacheDir: cache.path });
    assert.equal((await runCommand({ ...cached, args: ["-c", `test -d ${libraries}`], timeoutMs })).code, 0);
  });

  it("says what to do if it was installed with a umask that keeps its user from reading it", async (context) => {
    if (!hasRoot(context)) return;
    await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-jail-"));
    const entry = join(folder.path, "program.js");
    await writeFile(entry, "", { mode: 0o600 });
    assert.throws(() => filesOfEntry(entry), { code: "TOOL_FAILED", hint: /chmod -R go\+rX / });
    await chmod(entry, 0o644);
    assert.deepEqual(filesOfEntry(entry), [entry]);
  });

  it("follows the host's resolver, also when the host replaces the file", async (context) => {
    if (!hasRoot(context)) return;
    await using runDir = await mkdtempDisposable(join(tmpdir(), "blixard-jail-"));
    const original = join(runDir.path, "original");
    await writeFile(original, "nameserver 192.0.2.1\n");
    const resolverDir = copyResolver(runDir.path, original);
    await using child = await startWaiting("read -r line </etc/resolv.conf; echo $line", { resolverDir });
    await writeFile(`${original}.new`, "nameserver 192.0.2.2\n");
    await rename(`${original}.new`, original);
    copyResolver(runDir.path, original);
    assert.ok(child.stdout);
    child.stdin?.write("\n");
    assert.equal(String(await once(child.stdout, "data")), "nameserver 192.0.2.2\n");
  });

  it("reports its exit code, its output and the signal that ended it", async (context) => {
    if (!hasRoot(context)) return;
    const { code, stdout, stderr } = await runCommand({
      ...jailed("sh"),
      args: ["-c", "echo out; echo error >&2; exit 7"],
      timeoutMs,
    });
    assert.deepEqual({ code, stdout, stderr }, { code: 7, stdout: "out\n", stderr: "error\n" });
    await using child = await startWaiting();
    child.kill("SIGKILL");
    assert.deepEqual(await child.ended, { code: undefined, signal: "SIGKILL" });
  });

  it("has ended when its end is reported, also if somebody kills the process that waits for it", async (context) => {
    if (!hasRoot(context)) return;
    await using child = await startWaiting();
    const parentPid = readProcessStat(child.pid)?.parentPid;
    assert.ok(parentPid !== undefined && parentPid !== process.pid);
    process.kill(parentPid, "SIGKILL");
    await child.ended;
    assert.equal(isAlive(child.identity), false);
  });

  it("ends with its caller if that was asked for, together with everything that it has started", async (context) => {
    if (!hasRoot(context)) return;
    const options = { ...jailed("sh", { starts: [findTool("sleep", tools)] }), parentDeathSignal: "KILL" };
    const source = `import { spawnProcess } from ${JSON.stringify(import.meta.resolve("../spawn.ts"))};
      const args = ["-c", "sleep 600 & echo; wait"];
      const child = await spawnProcess({ ...${JSON.stringify(options)}, args, stdout: "pipe" });
      child.stdout.once("data", () => console.log(child.pid));`;
    const args = ["--input-type=module", "--eval", source];
    const caller = await spawnProcess({ command: process.execPath, args, stdout: "pipe" });
    assert.ok(caller.stdout);
    const pid = Number(await Promise.race([once(caller.stdout, "data"), caller.exited]));
    const program = readIdentity(pid);
    const started = readFirstChild(pid);
    assert.ok(program && started, caller.stderrTail());
    assert.match(readFileSync(`/proc/${pid}/status`, "utf8"), new RegExp(`^Uid:\\t${user.uid}\\t`, "m"));
    caller.kill("SIGKILL");
    await waitFor("the end of both", () => !isAlive(program) && !isAlive(started));
  });

  it("does not start if the jail cannot be made, and the reason is kept", async (context) => {
    if (!hasRoot(context)) return;
    const result = await runCommand({
      ...jailed("sh", { writes: ["/no/such/folder"] }),
      args: ["-c", "echo"],
      timeoutMs,
    });
    assert.deepEqual([result.code, result.stdout], [1, ""]);
    assert.match(result.stderr, /\/no\/such\/folder/);
  });
});

describe("a user of the jail", () => {
  it("can start only a bounded number of processes, and cannot raise that limit", async (context) => {
    if (!hasRoot(context)) return;
    using own = borrowUser("converters");
    const script = `ulimit -p 3000 2>/dev/null || true
      for _ in $(seq 2000); do sleep 600 & echo; done`;
    const starts = ["seq", "sleep"].map((name) => findTool(name, tools));
    const { stdout, stderr } = await runCommand({
      ...jailed("sh", { user: own, starts }),
      args: ["-ec", script],
      timeoutMs,
    });
    assert.match(stderr, /Cannot fork/);
    // The shell itself is one of them.
    assert.equal(stdout.length, 1_023);
  });
});

describe("a program of a node without root", () => {
  it("cannot gain privileges", async () => {
    assert.match(await runScript("cat /proc/self/status", { user: undefined }), /^NoNewPrivs:\t1$/m);
  });
});
