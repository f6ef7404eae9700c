import assert from "node:assert/strict";
import { test } from "node:test";
import { parseDependencies, parseUris } from "./apt-download.mjs";

test("all kinds of dependencies are found: plain ones, pre-dependencies, alternatives, and providers of virtual packages", () => {
  const listing = `python3-prometheus-client
  PreDepends: init-system-helpers
  Depends: python3-decorator
 |Depends: initramfs-tools
  Depends: <python3:any>
    python3
  Depends: libc6:any
  Conflicts: busybox
  Suggests: apparmor
libc6
  Depends: libgcc-s1
`;
  assert.deepEqual(
    [...parseDependencies(listing)],
    [
      [
        "python3-prometheus-client",
        ["init-system-helpers", "python3-decorator", "initramfs-tools", "python3", "libc6"],
      ],
      ["libc6", ["libgcc-s1"]],
    ],
  );
});

test("the files of a download and their checksums are read from its list of URLs", () => {
  const digest = "0123456789abcdef".repeat(4);
  const listing = `'http://mirror.example/pool/e/etcd/etcd-server_3.4.23-4%2bb4_amd64.deb' etcd-server_3.4.23-4+b4_amd64.deb 8438488 SHA256:${digest}
'http://mirror.example/pool/b/busybox_1_amd64.deb' busybox-static_1%3a1.35.0_amd64.deb 928188 MD5Sum:${digest.slice(0, 32)}
`;
  assert.deepEqual(parseUris(listing), [{ name: "etcd-server_3.4.23-4+b4_amd64.deb", checksum: `SHA256:${digest}` }]);
  assert.equal(parseUris(listing.replace("SHA256:", `SHA512:${digest}`))[0]?.checksum, `SHA512:${digest}${digest}`);
});
