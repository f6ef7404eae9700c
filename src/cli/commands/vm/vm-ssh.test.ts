import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { toConnectError } from "#api/call/errors.ts";
import { BlixardError } from "#base/errors.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runningVm, runOn } from "#test/support/fake-vm.ts";

const ed25519 = `AAAAC3NzaC1lZDI1NTE5AAAAI${"K".repeat(43)}`;

function withoutAgent(): never {
  throw toConnectError(new BlixardError("GUEST_AGENT_MISSING", "Blixard's agent does not run in the guest"));
}

function startNode(greeting: string): Promise<FakeNode> {
  return FakeNode.start({
    guests: { exec: withoutAgent, readFiles: withoutAgent, writeFiles: withoutAgent },
    vms: {
      async *connectVmSsh(requests) {
        const first = await requests[Symbol.asyncIterator]().next();
        assert.deepEqual(first.value?.message, { case: "vm", value: "web" });
        yield { output: Buffer.from(greeting) };
      },
    },
  });
}

const greeting = `blixard-ssh 1 user=debian ssh-rsa=${"B".repeat(400)} ssh-ed25519=${ed25519}\r\n`;

test("vm ssh starts ssh, which only accepts the key that the guest has reported", async () => {
  await using node = await startNode(greeting);
  const { io } = await runOn(node, ["vm", "ssh", "web", "--", "uptime | tee log", "-p"]);
  assert.equal(io.errors, "");
  const { program, args = [] } = io.successor ?? {};
  assert.equal(program, "ssh");
  assert.deepEqual(args.slice(-4), ["--", "web", "uptime | tee log", "-p"]);
  for (const setting of [
    "User=debian",
    `KnownHostsCommand=/bin/echo %H ssh-ed25519 ${ed25519}`,
    "StrictHostKeyChecking=yes",
  ])
    assert.ok(args.includes(setting), `${setting} is missing in ${args.join(" ")}`);
  assert.match(args.join("\n"), /^ProxyCommand=\/usr\/bin\/blixard vm ssh-proxy web/m);
});

test("ssh shares connections only with the same guest, whatever else has the name of the VM", async () => {
  const hostNameOf = async (key: string): Promise<string | undefined> => {
    await using node = await startNode(`blixard-ssh 1 user=debian ssh-ed25519=${key}\r\n`);
    const { io } = await runOn(node, ["vm", "exec", "web", "--", "reboot"]);
    return io.successor?.args.find((argument) => argument.startsWith("HostName="));
  };
  const name = await hostNameOf(ed25519);
  assert.match(name ?? "", /^HostName=web-[0-9a-f]{16}$/);
  assert.equal(await hostNameOf(ed25519), name);
  assert.notEqual(await hostNameOf(ed25519.replaceAll("K", "L")), name);
});

test("vm exec passes words unchanged, without interpretation by a shell", async () => {
  await using node = await startNode(greeting);
  const { io } = await runOn(node, ["vm", "exec", "web", "-u", "root", "--", "echo", "a  b", "$HOME", "it's", ""]);
  assert.equal(io.successor?.args.at(-1), String.raw`echo 'a  b' '$HOME' 'it'\''s' ''`);
  assert.ok(io.successor?.args.includes("User=root"));
});

test("a command that is too long for its guest is refused, with the limit of that guest", async () => {
  for (const [limit, said] of [
    [9000, " command-bytes=9000"],
    [131_071, ""],
  ] as const) {
    await using node = await startNode(greeting.replace("debian", `debian${said}`));
    for (const verb of ["exec", "ssh"]) {
      const run = (bytes: number) => runOn(node, ["vm", verb, "web", "--", "echo", "x".repeat(bytes - 5)]);
      assert.equal((await run(limit)).io.successor?.program, "ssh");
      const { exitCode, io } = await run(limit + 1);
      assert.equal(exitCode, 1);
      assert.match(
        io.errors,
        new RegExp(`has ${limit + 1} bytes, and web takes at most ${limit} .*standard input`, "s"),
      );
    }
  }
});

test("vm exec says how to write what `docker exec` takes", async () => {
  await using node = await startNode(greeting);
  const terminal = await runOn(node, ["vm", "exec", "-it", "web", "bash"]);
  assert.match(terminal.io.errors, /there is no private key t .*\n.*use `blixard vm exec -t`/);
  const { io } = await runOn(node, ["vm", "exec", "web", "ls", "-la"]);
  assert.match(io.errors, /unknown option '-la' .*\n.*come after `--`/);
});

test("with a key, vm exec and vm cp use SSH and do not ask the agent", async () => {
  await using node = await startNode(greeting);
  const key = join(node.directory, "key");
  await writeFile(key, "");
  for (const words of [
    ["exec", "web", "id"],
    ["cp", key, "web:"],
  ])
    assert.ok((await runOn(node, ["vm", ...words, "-i", key])).io.successor?.args.includes("-i"));
  assert.deepEqual(
    node.calls.filter(({ method }) => method.includes("GuestService")),
    [],
  );
});

test("vm cp recognizes the path in the VM", async () => {
  await using node = await startNode(greeting);
  const copy = async (...paths: string[]) => {
    const { io } = await runOn(node, ["vm", "cp", ...paths]);
    return io.successor?.args.join(" ") ?? io.errors;
  };
  assert.match(await copy("package.json", "web:/var/www"), / -- \.\/package\.json web:\/var\/www$/);
  assert.match(await copy("a:b.json", "web:/tmp/"), /If a:b\.json is a file of this machine, write \.\/a:b\.json\./);
  assert.match(await copy("missing", "web:/var/www"), /there is no file missing/);
  assert.match(await copy("/etc/a:b", "web:/tmp/"), /there is no file \/etc\/a:b/);
  assert.match(await copy("a", "b"), /no path is in a VM/);
  assert.match(await copy("web:a", "db:b"), /all paths are in VMs/);
  assert.match(await copy("a"), /there is nothing to copy/);
});

test("vm cp copies several files and folders into a folder, like scp", async () => {
  await using node = await startNode(greeting);
  const copy = async (...paths: string[]) => (await runOn(node, ["vm", "cp", ...paths])).io;
  const { program, args = [] } = (await copy("-r", "package.json", "tsconfig.json", "web:")).successor ?? {};
  assert.deepEqual([program, ...args.slice(-4)], ["scp", "--", "./package.json", "./tsconfig.json", "web:./."]);
  const mixed = (await copy("src", "package.json", "docs", "web:/srv")).successor;
  const script = mixed?.args.join(" ") ?? "";
  assert.match(script, /^scp .* -- \.\/package\.json web:\/srv\/\. \|\| code=/m);
  for (const folder of ["src", "docs"]) assert.match(script, new RegExp(` web \\./${folder} web:/srv/\\. `));
  assert.match((await copy("web:a", "db:b", ".")).errors, /the files are on several machines/);
  assert.match((await copy("missing", "src", "web:")).errors, /there is no file missing/);
});

test("a guest cannot add options or keys of other hosts to ssh", async () => {
  const hostile = [
    `blixard-ssh 1 user=-oProxyCommand=evil ssh-ed25519=${ed25519}\r\n`,
    `blixard-ssh 1 user=debian ssh-ed25519=${ed25519.slice(0, 20)}\u0000@cert-authority\r\n`,
    "blixard-ssh 1 user=debian\r\n",
    "SSH-2.0-OpenSSH_9.2\r\n",
  ];
  for (const text of hostile) {
    await using node = await startNode(text);
    const { io } = await runOn(node, ["vm", "ssh", "web"]);
    assert.equal(io.successor, undefined);
    assert.match(io.errors, /does not say who may log in/);
  }
});

test("vm create reads keys and user data from files", async () => {
  const folder = await mkdtemp(join(tmpdir(), "blixard-keys-"));
  try {
    const file = (name: string): string => join(folder, name);
    await writeFile(file("ada.pub"), `# laptop\nssh-ed25519 ${ed25519} ada@laptop\n\n`);
    await writeFile(file("id"), "-----BEGIN OPENSSH PRIVATE KEY-----\n");
    await writeFile(file("cloud.yaml"), "#cloud-config\npackages: [nginx]\n");
    await writeFile(
      file("vm.toml"),
      `[[vm]]\nimage = "debian"\nssh_keys = ["ssh-ed25519 ${ed25519}"]\nuser_data = "\${file:cloud.yaml}"\n`,
    );
    const specs: unknown[] = [];
    await using node = await FakeNode.start({
      vms: {
        createVm({ spec }) {
          specs.push([spec?.sshKeys, spec?.userData]);
          return { vm: runningVm };
        },
      },
    });
    const key = `ssh-ed25519 ${ed25519}`;
    const options = ["--ssh-key", file("ada.pub"), "--ssh-key", key, "--user-data", file("cloud.yaml")];
    await runOn(node, ["vm", "create", "web", "--image", "debian", ...options]);
    await runOn(node, ["vm", "create", "web", "-f", file("vm.toml")]);
    const userData = "#cloud-config\npackages: [nginx]";
    const compressed = gzipSync(userData);
    await writeFile(file("cloud.yaml"), compressed);
    await runOn(node, ["vm", "create", "web", "--image", "debian", "--user-data", file("cloud.yaml")]);
    await runOn(node, ["vm", "create", "web", "-f", file("vm.toml")]);
    assert.deepEqual(specs, [
      [[`${key} ada@laptop`, key], userData],
      [[key], userData],
      [[], compressed.toString("base64")],
      [[key], compressed.toString("base64")],
    ]);
    const { io } = await runOn(node, ["vm", "create", "web", "--image", "debian", "--ssh-key", file("id")]);
    assert.match(io.errors, /no public keys.*\n?.*\.pub/);
  } finally {
    await rm(folder, { recursive: true });
  }
});
