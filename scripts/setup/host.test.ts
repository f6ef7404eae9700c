import assert from "node:assert/strict";
import { test } from "node:test";
import { explainForeignHost, findDistribution } from "./host.mjs";

const DEBIAN = 'PRETTY_NAME="Debian GNU/Linux 12 (bookworm)"\nID=debian\nVERSION_ID="12"\n';
const OLD_UBUNTU = 'PRETTY_NAME="Ubuntu 22.04 LTS"\nID=ubuntu\nID_LIKE=debian\nVERSION_ID="22.04"\n';

test("Debian on x86-64 needs no explanation", () => {
  assert.equal(explainForeignHost(DEBIAN, "x64"), undefined);
});

test("Debian from 12 on, its unreleased suites, and Ubuntu from 24.04 on get their own packages", () => {
  const systems = ['debian\nVERSION_ID="11"', 'debian\nVERSION_ID="13"', "debian", 'ubuntu\nVERSION_ID="24.04"'];
  assert.deepEqual(
    systems.map((system) => findDistribution(`ID=${system}\n`, "x64")),
    [undefined, "debian", "debian", "ubuntu"],
  );
});

test("on other systems, every tool that must be installed by hand is named", () => {
  for (const [osRelease, architecture, name] of [
    [OLD_UBUNTU, "x64", "Ubuntu 22.04 LTS"],
    [DEBIAN, "arm64", "Debian GNU/Linux 12 (bookworm) (arm64)"],
    ["", "x64", "another system"],
  ] as const) {
    const text = explainForeignHost(osRelease, architecture) ?? "";
    assert.ok(text.includes(name), text);
    for (const tool of ["qemu-system-x86_64", "etcd", "busybox", "prometheus", "python3", "kernel/vmlinux"]) {
      assert.ok(text.includes(tool), tool);
    }
  }
});
