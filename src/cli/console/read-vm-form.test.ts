import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempDisposable, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { toJson } from "@bufbuild/protobuf";
import { CreateVmRequestSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { vmFields } from "#model/vm/vm-fields.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { fakeVm, runOn } from "#test/support/fake-vm.ts";
import { readVmForm } from "./read-vm-form.ts";

const least = { name: "web", image: "debian" };

test("the form has an input for every setting of a VM, except for the files of this machine", () => {
  const titles = readVmForm({}).inputs.map(({ title }) => title);
  for (const { title } of Object.values(vmFields)) assert.equal(titles.includes(title), title !== "Files", title);
});

test("the command that the form shows creates the same VM when a shell runs it", async () => {
  const { command, request, problems } = readVmForm({
    ...least,
    memory: " 1GiB ",
    publish: "8080:80\n\n53/udp",
    egress: "yes",
    stopped: "yes",
    watchdog: "no",
    label: "tier=web\nnote=it's $HOME",
    cmdline: "-x quiet",
    env: "A=b c",
    command: "serve\n--port",
    disk: "name=data,size=1GiB,persistent",
    userData: "#cloud-config\nEOF\n$(date)\n",
  });
  assert.deepEqual(problems, {});
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-form-"));
  const input = join(directory.path, "input");
  await writeFile(input, "");
  const printWords = `blixard() { printf '%s\\0' "$@"; cat >"$INPUT"; }`;
  const words = execFileSync("sh", ["-c", `${printWords}\n${command}`], { env: { ...process.env, INPUT: input } });
  assert.equal(await readFile(input, "utf8"), "#cloud-config\nEOF\n$(date)\n");

  const requests: unknown[] = [];
  await using node = await FakeNode.start({
    vms: {
      createVm(sent) {
        requests.push(toJson(CreateVmRequestSchema, { ...sent, operationId: "" }));
        return { vm: fakeVm() };
      },
    },
  });
  const argv = words.toString().split("\0").slice(0, -1);
  const { exitCode, io } = await runOn(
    node,
    argv.map((word) => (word === "-" ? input : word)),
  );
  assert.equal(exitCode, 0, io.errors);
  assert.deepEqual(requests, [request]);
});

test("each problem is shown at its input, and nothing is created", () => {
  const { problems, request } = readVmForm({ name: "Web", memory: "1", vcpus: "x", hostname: "a b", env: "HOME" });
  assert.deepEqual(Object.keys(problems).toSorted(), ["env", "hostname", "image", "memory", "name", "vcpus"]);
  assert.match(problems["memory"] ?? "", /Use 64MiB to 4TiB/);
  assert.equal(request, undefined);
  assert.match(readVmForm({ ...least, network: "none", publish: "80" }).problems[""] ?? "", /need the network user/);
});

test("the form reads no file of this machine", () => {
  const file = import.meta.filename;
  assert.match(readVmForm({ ...least, sshKey: file }).problems["sshKey"] ?? "", /key/);
  assert.doesNotMatch(JSON.stringify(readVmForm({ ...least, userData: file })), /node:assert/);
});
