import assert from "node:assert/strict";
import { test } from "node:test";
import { isSlowDisk } from "./disk-probe.ts";
import { type EtcdArgumentsOptions, planEtcdArguments, planEtcdEnvironment } from "./etcd-arguments.ts";
import type { PeerListener } from "./peer-listener.ts";
import { formatEtcdVersion, isOlderMinor, parseEtcdVersion } from "#model/cluster/etcd-version.ts";

function argumentsFor(version: string, overrides: Partial<EtcdArgumentsOptions> = {}): string[] {
  const parsed = parseEtcdVersion(version);
  assert.ok(parsed !== undefined);
  return planEtcdArguments({
    version: parsed,
    memberName: "blixard-1",
    dataDir: "/data/etcd/data",
    quotaBytes: 1024,
    ...overrides,
  });
}

test("a single member listens only on Unix sockets, in every version", () => {
  for (const version of ["3.4.23", "3.5.30", "3.6.14", "3.7.0"]) {
    const urls = argumentsFor(version).filter((argument) => argument.includes("://"));
    assert.ok(urls.length >= 4);
    assert.ok(
      urls.every((argument) => /=unix:\/\/localhost:\d+$/.test(argument)),
      urls.join(),
    );
  }
});

const peers: PeerListener = {
  host: "10.0.0.5",
  port: 7002,
  advertisedHost: "node-5.example",
  tls: { certificateAuthoritiesFile: "/t/ca.pem", certificateFile: "/t/peer.pem", keyFile: "/t/peer.key" },
};

test("a member with peers listens for them with mutual TLS, and for clients only on its Unix socket", () => {
  for (const version of ["3.4.23", "3.5.30", "3.6.14", "3.7.0"]) {
    const planned = argumentsFor(version, { peers });
    assert.ok(planned.includes("--listen-client-urls=unix://localhost:2379"));
    assert.ok(planned.includes("--listen-peer-urls=https://10.0.0.5:7002"));
    assert.ok(planned.includes("--initial-advertise-peer-urls=https://node-5.example:7002"));
    assert.ok(planned.includes("--peer-client-cert-auth=true"));
    assert.ok(!planned.some((argument) => argument.startsWith("--force-new-cluster")));
    const experimental = planned.some((argument) => argument.startsWith("--experimental-peer-skip"));
    assert.equal(experimental, version < "3.6", version);
  }
});

test("a member joins with the list of all members, and starts a new cluster with only itself", () => {
  const joins = [
    { name: "blixard-0", peerUrl: "https://10.0.0.4:7002" },
    { name: "blixard-1", peerUrl: "https://node-5.example:7002" },
  ];
  const joining = argumentsFor("3.4.23", { peers, joins });
  assert.ok(joining.includes("--initial-cluster-state=existing"));
  assert.ok(
    joining.includes("--initial-cluster=blixard-0=https://10.0.0.4:7002,blixard-1=https://node-5.example:7002"),
  );
  const alone = argumentsFor("3.4.23", { peers });
  assert.ok(alone.includes("--initial-cluster-state=new"));
  assert.ok(alone.includes("--initial-cluster=blixard-1=https://node-5.example:7002"));
});

test("an IPv6 address has brackets in URLs", () => {
  const planned = argumentsFor("3.4.23", { peers: { ...peers, host: "::", advertisedHost: "fd00::5" } });
  assert.ok(planned.includes("--listen-peer-urls=https://[::]:7002"));
  assert.ok(planned.includes("--initial-advertise-peer-urls=https://[fd00::5]:7002"));
});

test("no version gets an unsupported argument", () => {
  const names = (version: string): string[] => argumentsFor(version).map((argument) => argument.split("=")[0] ?? "");
  assert.ok(names("3.4.23").includes("--logger"));
  assert.ok(!names("3.5.16").includes("--logger"));
  for (const version of ["3.6.14", "3.7.1"]) {
    assert.ok(!names(version).some((name) => name.startsWith("--experimental")), version);
  }
});

test("one slow write on a busy machine does not make a disk slow", () => {
  assert.equal(isSlowDisk([...Array.from({ length: 39 }, () => 0.4), 35]), false);
  assert.equal(isSlowDisk([1, 35]), true);
});

test("a single member becomes leader soon after its start, and one with peers waits a second for their leader", () => {
  assert.ok(argumentsFor("3.5.30").includes("--election-timeout=200"));
  assert.ok(argumentsFor("3.5.30", { peers }).includes("--election-timeout=1000"));
});

test("3.4 on arm64 gets the variable that enables it", () => {
  assert.deepEqual(planEtcdEnvironment({ major: 3, minor: 4, patch: 1 }, "arm64"), { ETCD_UNSUPPORTED_ARCH: "arm64" });
  assert.deepEqual(planEtcdEnvironment({ major: 3, minor: 5, patch: 1 }, "arm64"), {});
  assert.deepEqual(planEtcdEnvironment({ major: 3, minor: 4, patch: 1 }, "x64"), {});
});

test("versions are found in any output of etcd", () => {
  const read = (text: string): string | undefined => {
    const version = parseEtcdVersion(text);
    return version === undefined ? undefined : formatEtcdVersion(version);
  };
  assert.equal(read("etcd Version: 3.4.23\nGit SHA: Not provided\nGo Version: go1.19.8\n"), "3.4.23");
  assert.equal(read("3.6.0-rc.2"), "3.6.0");
  assert.equal(read("v3.5.9"), "3.5.9");
  assert.equal(read("usage: something else"), undefined);
});

test("only major and minor decide whether a version is older", () => {
  const older = (left: string, right: string): boolean => {
    const a = parseEtcdVersion(left);
    const b = parseEtcdVersion(right);
    assert.ok(a !== undefined && b !== undefined);
    return isOlderMinor(a, b);
  };
  assert.equal(older("3.4.99", "3.5.0"), true);
  assert.equal(older("3.5.0", "3.5.9"), false);
  assert.equal(older("3.10.0", "3.9.0"), false);
  assert.equal(older("4.0.0", "3.9.0"), false);
});
