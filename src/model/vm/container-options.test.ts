import assert from "node:assert/strict";
import { test } from "node:test";
import { parseExtraHost, parseSecretMode, parseSysctl, parseTmpfs, parseUlimit } from "./container-options.ts";
import { signalNumberOf } from "./signals.ts";
import { completeVmSpec, parseVmSpec, parseVmSpecValues, type VmSpecInput } from "./vm-spec.ts";

test("the settings of a container have the forms that Docker accepts", () => {
  assert.deepEqual(parseTmpfs("/tmp/:size=64m,exec"), {
    path: "/tmp",
    options: "rw,noexec,nosuid,nodev,mode=1777,size=64m,exec",
  });
  assert.deepEqual(parseSysctl("net.ipv4.tcp_rmem=1 2\t3"), { name: "net.ipv4.tcp_rmem", value: "1 2 3" });
  assert.deepEqual(parseUlimit("memlock=-1"), { name: "memlock", resource: 8, soft: "-1", hard: "-1" });
  assert.deepEqual(parseUlimit("nofile=1024:4096"), { name: "nofile", resource: 7, soft: "1024", hard: "4096" });
  for (const text of ["db=10.0.0.5", "db:10.0.0.5"])
    assert.deepEqual(parseExtraHost(text), { name: "db", address: "10.0.0.5" });
  for (const text of ["db=[::1]", "db:::1"]) assert.deepEqual(parseExtraHost(text), { name: "db", address: "::1" });
  assert.deepEqual(parseSecretMode("/run/key=0o440"), { path: "/run/key", mode: "440" });
  assert.deepEqual(["SIGQUIT", "int", "9", "SIGRTMIN+3", "SIGWINCH"].map(signalNumberOf), [3, 2, 9, 37, 28]);
});

test("a setting that the guest could not follow is refused, with its field", () => {
  const refused: readonly (readonly [VmSpecInput, string, RegExp])[] = [
    [{ tmpfs: ["tmp"] }, "tmpfs[0]", /cannot be mounted at/],
    [{ tmpfs: ["/tmp", "/proc/x"] }, "tmpfs[1]", /cannot be mounted at/],
    [{ tmpfs: ["/tmp:bind"] }, "tmpfs[0]", /not an option of a tmpfs/],
    [{ sysctls: ["net/../x=1"] }, "sysctls[0]", /not a sysctl/],
    [{ ulimits: ["files=1"] }, "ulimits[0]", /not a ulimit/],
    [{ ulimits: ["nproc=-1:10"] }, "ulimits[0]", /above its hard limit/],
    [{ ulimits: ["nofile=-1"] }, "ulimits[0]", /limits the open files/],
    [{ extraHosts: ["db=10.0.0.256"] }, "extraHosts[0]", /not a host with an address/],
    [{ extraHosts: ["host:host-gateway"] }, "extraHosts[0]", /has no host-gateway/],
    [{ stopSignal: "SIGNONE" }, "stopSignal", /not a signal/],
    [{ workingDir: "app" }, "workingDir", /cannot be used/],
    [{ secretModes: ["0999"] }, "secretModes[0]", /not a mode/],
    [{ secretModes: ["/a=0400"], secrets: { "/b": "key" } }, "secretModes", /no secret is mounted at \/a/],
    [{ programs: [{ name: "main" }] }, "programs[0].name", /a name of its own/],
    [{ programs: [{ name: "a" }, { name: "a" }] }, "programs", /two programs are named/],
    [{ programs: [{ name: "a", volumes: ["data"] }] }, "programs[0].volumes", /which the VM does not mount/],
    [{ secrets: { "worker:KEY": "key" } }, "secrets", /a program that the VM does not have/],
  ];
  for (const [input, field, message] of refused)
    assert.throws(() => parseVmSpec({ image: "app", ...input }), { field: `spec.${field}`, message });
});

test("an image of Blixard 0.1 is refused the settings that it would ignore, and keeps the others", () => {
  const complete = (input: VmSpecInput): unknown =>
    completeVmSpec(parseVmSpecValues({ image: "app", ...input }), { imageHasDisk: true, supportsPrograms: false });
  complete({ user: "7", command: ["serve"], init: false });
  for (const input of [{ readOnly: true }, { programs: [{ name: "worker" }] }])
    assert.throws(() => complete(input), { message: /imported by Blixard 0\.1/ });
});
