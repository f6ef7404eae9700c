import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { test } from "node:test";
import { type CreateVmRequest, NodeLossPolicy, RestartPolicy } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { toConnectError } from "#api/call/errors.ts";
import { runCli } from "../../run-cli.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { fakeVm, runningVm, runOn } from "#test/support/fake-vm.ts";

/** A node that accepts every `vm create`, and adds its request to the list. */
function acceptCreates(requests: CreateVmRequest[]): Promise<FakeNode> {
  return FakeNode.start({
    vms: {
      createVm(request) {
        requests.push(request);
        return { vm: { ...fakeVm(), name: request.name } };
      },
    },
  });
}

test("a VM file on standard input refers to files from the working directory", async () => {
  const requests: CreateVmRequest[] = [];
  await using node = await acceptCreates(requests);
  const file = join(node.directory, "words");
  await writeFile(file, "quiet\n");
  const input = [`[[vm]]\nname = "web"\nimage = "debian"\nuser_data = "`, `#!/bin/sh \${file:${relative("", file)}}"`];
  const { exitCode, io } = await runOn(node, ["vm", "create", "-f", "-"], { input });
  assert.equal(exitCode, 0, io.errors);
  assert.equal(requests[0]?.spec?.userData, "#!/bin/sh quiet");
});

test("the demo image is imported if it is missing; for other images of the catalog, the error shows the command", async () => {
  const imported: string[] = [];
  await using node = await FakeNode.start({
    vms: {
      createVm({ spec }) {
        if (spec?.image === "demo" && imported.includes("demo")) return { vm: fakeVm() };
        throw toConnectError(new BlixardError("IMAGE_NOT_FOUND", `there is no image named ${spec?.image}`));
      },
    },
    images: {
      async importImage(requests) {
        for await (const { message } of requests) if (message.case === "header") imported.push(message.value.name);
        return { image: { name: "demo" } };
      },
      listImages: ({ pageToken }) =>
        pageToken === ""
          ? { images: [{ name: "app" }], nextPageToken: "app" }
          : { images: imported.map((name) => ({ name })) },
      listCatalogImages: () => ({ images: [{ name: "debian-13", disk: "https://images.example/debian.qcow2" }] }),
    },
  });
  const created = await runOn(node, ["vm", "create", "web", "--image", "demo"]);
  assert.equal(created.exitCode, 0, created.io.errors);
  assert.deepEqual(imported, ["demo"]);
  assert.ok(
    node.spans.length > 0 && node.spans.every(({ attributes }) => attributes["error.type"] === undefined),
    "a first trace shows no failure",
  );
  const again = await runOn(node, ["vm", "create", "second", "--image", "demo"]);
  assert.equal(again.exitCode, 0, again.io.errors);
  const known = await runOn(node, ["vm", "create", "web", "--image", "debian-13"]);
  assert.match(known.io.errors, /next: Run `blixard image import debian-13` first/);
  const unknown = await runOn(node, ["vm", "create", "web", "--image", "absent"]);
  assert.match(unknown.io.errors, /there is no image named absent/);
  assert.deepEqual(imported, ["demo"]);
});

test("vm create --count creates numbered VMs, each in a separate operation", async () => {
  const requests: CreateVmRequest[] = [];
  await using node = await acceptCreates(requests);
  const argv = ["vm", "create", "job", "--template", "ready", "--count", "20", "--operation-id", "night"];
  const { exitCode, io } = await runOn(node, argv);
  assert.equal(exitCode, 0, io.errors);
  assert.deepEqual(
    new Set(requests.map(({ name, operationId, template }) => `${name} ${operationId} ${template}`)),
    new Set(Array.from({ length: 20 }, (_, index) => `job-${index + 1} night-${index + 1} ready`)),
  );
  assert.match(io.output, /^job-1 is .*\n(job-\d+ is .*\n){18}job-20 is /);
  const tooMany = await runOn(node, ["vm", "create", "job", "--template", "ready", "--count", "100000"]);
  assert.equal(tooMany.exitCode, 2);
});

test("a command that waits for many VMs ends each watch, so it stays within the node's limit of streams", async () => {
  let [open, most] = [0, 0];
  await using node = await FakeNode.start({
    vms: {
      createVm: () => ({ vm: fakeVm() }),
      async *watchVms(_request, { signal }) {
        most = Math.max(most, ++open);
        signal.addEventListener("abort", () => open--);
        yield { event: { case: "changed", value: runningVm } };
        if (!signal.aborted) await once(signal, "abort");
      },
    },
  });
  const { exitCode, io } = await runOn(node, ["vm", "create", "job", "--image", "app", "--count", "20", "--wait"]);
  assert.equal(exitCode, 0, io.errors);
  assert.ok(most < 5, `${most} watches were open at once`);
});

test("vm create --count that was interrupted can be continued", async () => {
  const names = new Map<string, string>();
  let interrupt = (): void => {};
  await using node = await FakeNode.start({
    vms: {
      createVm({ name, operationId }) {
        const known = names.getOrInsert(name, operationId);
        if (known !== operationId) throw toConnectError(new BlixardError("VM_NAME_TAKEN", `there is a VM ${name}`));
        if (names.size === 20) interrupt();
        return { vm: fakeVm({ name }) };
      },
    },
  });
  const io = new FakeCliIo({ environment: node.environment });
  interrupt = () => io.interrupt();
  const command = ["vm", "create", "job", "--image", "app", "--count", "50"];
  assert.equal(await runCli(command, io), 130);
  assert.ok(names.size < 50);
  const [, operationId = ""] = /repeat the command with --operation-id (\w+)\./.exec(io.errors) ?? [];
  const { exitCode } = await runOn(node, [...command, "--operation-id", operationId]);
  assert.equal(exitCode, 0);
  assert.equal(names.size, 50);
});

test("vm create sends the values of its options", async () => {
  const requests: CreateVmRequest[] = [];
  await using node = await acceptCreates(requests);
  const argv = [
    "vm",
    "create",
    "web",
    "--image",
    "demo",
    "--vcpus",
    "2",
    "--memory",
    "512MiB",
    "--publish",
    "8080:80",
    "-p",
    "0.0.0.0:53:53/udp",
  ];
  const more = [
    "--disk",
    "name=data,size=1GiB,persistent",
    "--disk=name=tmp,size=64MiB",
    "-l",
    "a=b=c",
    "--restart",
    "always",
    "--on-node-loss",
    "hold",
  ];
  const rest = [
    "--boot-timeout",
    "30s",
    "--guest-agent",
    "no",
    "--hostname",
    "www",
    "--cmdline",
    "quiet x=y",
    "--stopped",
    "--operation-id",
    "op-7",
  ];
  const { exitCode, io } = await runOn(node, [...argv, ...more, ...rest]);
  assert.equal(exitCode, 0, io.errors);
  const [request] = requests;
  assert.equal(request?.name, "web");
  assert.equal(request?.operationId, "op-7");
  assert.equal(request?.stopped, true);
  const spec = request?.spec;
  assert.equal(spec?.vcpus, 2);
  assert.equal(spec?.memoryBytes, 512n << 20n);
  assert.equal(spec?.hostname, "www");
  assert.equal(spec?.commandLine, "quiet x=y");
  assert.deepEqual(spec?.labels, { a: "b=c" });
  assert.equal(spec?.restartPolicy, RestartPolicy.ALWAYS);
  assert.equal(spec?.onNodeLoss, NodeLossPolicy.HOLD);
  assert.equal(spec?.bootTimeout?.seconds, 30n);
  assert.equal(spec?.guestAgent, false);
  assert.deepEqual(
    spec?.disks.map((disk) => [disk.name, disk.sizeBytes, disk.kind.case]),
    [
      ["data", 1n << 30n, "persistent"],
      ["tmp", 64n << 20n, "ephemeral"],
    ],
  );
  const ports = spec?.network?.kind.case === "user" ? spec.network.kind.value.ports : [];
  assert.deepEqual(
    ports.map((port) => [port.hostAddress, port.hostPort, port.guestPort, port.protocol]),
    [
      ["127.0.0.1", 8080, 80, "tcp"],
      ["0.0.0.0", 53, 53, "udp"],
    ],
  );
});

test("vm create reads a file, and options override it", async () => {
  const requests: CreateVmRequest[] = [];
  await using node = await acceptCreates(requests);
  const file = join(node.directory, "vm.toml");
  await writeFile(
    file,
    `[[vm]]\nname = "web"\nimage = "demo"\nmemory = "1GiB"\npublish = ["8080:80"]\n[vm.labels]\na = "1"\nb = "2"\n[[vm.disks]]\nname = "data"\nsize = "1GiB"\n`,
  );
  const { exitCode, io } = await runOn(node, ["vm", "create", "-f", file, "--memory", "256MiB", "--label", "b=3"]);
  assert.equal(exitCode, 0, io.errors);
  const [request] = requests;
  assert.equal(request?.name, "web");
  assert.equal(request?.spec?.memoryBytes, 256n << 20n);
  assert.deepEqual(request?.spec?.labels, { a: "1", b: "3" });
  assert.equal(request?.spec?.network?.kind.case, "user");
  assert.equal(request?.spec?.disks[0]?.kind.case, "ephemeral");
});

test("options change one variable of a VM file, or its network, and keep the other settings", async () => {
  const requests: CreateVmRequest[] = [];
  await using node = await acceptCreates(requests);
  const file = join(node.directory, "vm.toml");
  const createWith = async (network: string, ...options: readonly string[]) => {
    await writeFile(file, `[[vm]]\nname = "web"\nimage = "app"\nenvironment = ["A=1", "PASSWORD=x"]\n${network}\n`);
    const { exitCode, io } = await runOn(node, ["vm", "create", "-f", file, ...options]);
    assert.equal(exitCode, 0, io.errors);
    return requests.pop()?.spec;
  };
  const ports = 'publish = ["8080:80"]\negress = true';
  assert.deepEqual((await createWith(ports, "--env", "A=2"))?.environment, ["A=2", "PASSWORD=x"]);
  assert.equal((await createWith(ports, "--network", "none"))?.network?.kind.case, "none");
  assert.equal((await createWith(ports, "--network", "bridge=br0"))?.network?.kind.case, "bridge");
  assert.equal((await createWith('network = "none"', "--publish", "80"))?.network?.kind.case, "user");
});

test("a credential that an env file takes from the shell is marked", async () => {
  const requests: CreateVmRequest[] = [];
  await using node = await acceptCreates(requests);
  const file = join(node.directory, "web.env");
  await writeFile(file, "LOGIN_AS=ada ${DB_PASSWORD} ${MODE}\n");
  const environment = { DB_PASSWORD: "tuliptree", MODE: "production" };
  await runOn(node, ["vm", "create", "web", "--image", "app", "--env-file", file], { environment });
  const marks = requests[0]?.spec?.credentialMarks.map(({ text, offset, length }) => [text, offset, length]);
  assert.deepEqual(marks, [["environment.LOGIN_AS", 4, 9]]);
});

test("an invalid VM file lists every problem with its line, and nothing is created", async () => {
  const directory = await mkdtemp(join(tmpdir(), "blixard-vm-file-"));
  try {
    const file = join(directory, "vm.toml");
    await writeFile(file, `[[vm]]\nnam = "web"\nvcpus = 0\nmemory = 256\n[[vm.disks]]\nname = "data"\nsiz = "1GiB"\n`);
    await using node = await FakeNode.start({});
    const { exitCode, io } = await runOn(node, ["vm", "create", "web", "-f", file]);
    assert.equal(exitCode, 2);
    assert.match(io.errors, /vm\.toml has 5 problems \(CONFIG_INVALID\):/);
    assert.match(io.errors, /vm\.toml:2:1: unknown key in \[\[vm\]\], found "nam"; did you mean "name"\?/);
    assert.match(io.errors, /vm\.toml:3:9: vcpus: expected an integer from 1 to 64, found 0/);
    assert.match(io.errors, /vm\.toml:7:1: disks: unknown key of a disk \(did you mean "size"\?\)/);
    assert.match(io.errors, /disks: a disk needs "size"/);
    assert.equal(node.calls.length, 0);
  } finally {
    await rm(directory, { recursive: true });
  }
});

test("vm create --count refuses a host port or a MAC address that only one VM can have", async () => {
  await using node = await FakeNode.start({});
  const createTwo = (...options: readonly string[]) =>
    runOn(node, ["vm", "create", "job", "--image", "app", "--count", "2", ...options]);
  const port = await createTwo("--publish", "9000:80");
  assert.equal(port.exitCode, 2);
  assert.match(port.io.errors, /host port 9000 can belong to one VM only.*\n.*Use `--publish 80`/);
  const address = await createTwo("--network", "bridge=br0", "--mac-address", "52:54:00:00:00:01");
  assert.equal(address.exitCode, 2);
  assert.match(address.io.errors, /Leave out --mac-address/);
  assert.equal(node.calls.length, 0);
});

test("invalid combinations of options are refused before anything is sent", async () => {
  await using node = await FakeNode.start({});
  const wrong = [
    ["web"],
    ["web", "--image", "demo", "--memory", "lots"],
    ["web", "--image", "demo", "--memory", "0"],
    ["web", "--image", "demo", "--vcpus", "0"],
    ["web", "--image", "demo", "--ready-port", "0"],
    ["web", "--image", "demo", "--stop-timeout", "2h"],
    ["web", "--image", "demo", "--mac-address", "52:54:00:00:00:01"],
    ["web", "--image", "demo", "--publish", "80:"],
    ["web", "--image", "demo", "--publish", "99999:80"],
    ["web", "--image", "demo", "--disk", "name=x"],
    ["web", "--image", "demo", "--disk", "name=x,size=1GiB,quick"],
    ["web", "--image", "demo", "--network", "none", "--publish", "80:80"],
    ["web", "--image", "demo", "--network", "bridge="],
    ["web", "--image", "demo", "--label", "novalue"],
    ["web", "--image", "demo", "--restart", "sometimes"],
    ["web", "surplus", "--image", "demo"],
    ["--image", "demo"],
  ];
  for (const argv of wrong) assert.equal((await runOn(node, ["vm", "create", ...argv])).exitCode, 2, argv.join(" "));
  for (const [option, value, reason] of [
    ["--memory", "512", /"512" is out of range.*\n.*Use 64MiB to 4TiB/],
    ["--env", "export A=b", /--env: the name of a variable begins with a keyword such as `export`/],
    ["--env", "prod.env", /--env: a variable has no `=`/],
    ["--env", "PORT:80", /--env: a variable has no `=`/],
    ["--env", "A=1\r\nB=2", /several lines of variables would become one variable/],
  ] as const) {
    const { io } = await runOn(node, ["vm", "create", "web", "--image", "demo", option, value]);
    assert.match(io.errors, reason);
  }
  for (const port of ["[::1]:8080:80", "::1:8080:80", "[fe80::1]:80"]) {
    const refused = await runOn(node, ["vm", "create", "web", "--image", "demo", "--publish", port]);
    assert.match(refused.io.errors, /has an IPv6 address.*\n.*Publish the port at an IPv4 address of the host\./);
  }
  const range = await runOn(node, ["vm", "create", "web", "--image", "demo", "-p", "10000-20000:10000-20000/udp"]);
  assert.match(range.io.errors, /has 10001 ports, and a VM can publish 64.*\n.*--network bridge=NAME/);
  assert.equal(node.calls.length, 0);
});

test("vm create accepts variables, a user and a command for a container image, like docker run", async () => {
  const requests: CreateVmRequest[] = [];
  await using node = await acceptCreates(requests);
  const variables = ["-e", "A=1", "--env", "B=x=y", "-e", "TOKEN", "-e", "UNSET"];
  const options = ["--image", "app", ...variables, "--user", "ada:staff", "--entrypoint", ""];
  const environment = { TOKEN: "a=b", OTHER: "x" };
  await runOn(node, ["vm", "create", "web", ...options, "--", "serve", "--port", "80", "--", "-e"], { environment });
  const [{ name, spec } = {}] = requests;
  assert.equal(name, "web");
  assert.deepEqual(spec?.environment, ["A=1", "B=x=y", "TOKEN=a=b"]);
  assert.deepEqual(spec?.command, ["serve", "--port", "80", "--", "-e"]);
  assert.equal(spec?.user, "ada:staff");
  assert.deepEqual(spec?.entrypoint, [""]);

  const folder = await mkdtemp(join(tmpdir(), "blixard-vm-"));
  try {
    const file = join(folder, "vm.toml");
    await writeFile(file, '[[vm]]\nname = "db"\nimage = "app"\nenvironment = ["A=2"]\ncommand = ["one", ""]\n');
    await runOn(node, ["vm", "create", "-f", file]);
    await runOn(node, ["vm", "create", "-f", file, "--", "two"]);
    assert.deepEqual(
      requests.slice(1).map((request) => [request.name, request.spec?.environment, request.spec?.command]),
      [
        ["db", ["A=2"], ["one", ""]],
        ["db", ["A=2"], ["two"]],
      ],
    );
  } finally {
    await rm(folder, { recursive: true });
  }
});

test("vm create --count creates nothing if the last name would be too long", async () => {
  let created = 0;
  await using node = await FakeNode.start({ vms: { createVm: () => ({ vm: fakeVm({ name: `job-${++created}` }) }) } });
  const { exitCode, io } = await runOn(node, ["vm", "create", "j".repeat(61), "--image", "app", "--count", "10"]);
  assert.equal(exitCode, 1);
  assert.match(io.errors, /"j{61}-10" is not a VM name/);
  assert.equal(created, 0);
});
