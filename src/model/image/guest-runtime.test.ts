import assert from "node:assert/strict";
import { test } from "node:test";
import { aDiskFile, anImage } from "#test/support/store-fixtures.ts";
import { FEATURE_LEVEL } from "../cluster/rolling-upgrade.ts";
import {
  asContainerCommandLine,
  findOptionsOfEarlierKernel,
  planBootCommandLine,
  requireKernelOfNode,
  requireNodeKernels,
  usesNodeKernel,
  whyRuntimeCannotMove,
} from "./guest-runtime.ts";
import { CONTAINER_WORKLOAD, supportsPrograms } from "./image.ts";
import { parseImageSource } from "./image-source.ts";
import { findOlderPart } from "../runtime-version.ts";

const OPTIONS = "console=ttyS0 quiet reboot=t panic=-1 cryptomgr.notests no_timer_check noreplace-smp";
const OF_0_1_0 = `${OPTIONS} initcall_blacklist=a,b blixard.minimum_memory=80M`;
const OF_0_2_0 = `${OPTIONS} blixard.programs=1 initcall_blacklist=a,b blixard.minimum_memory=80M`;
const runtime = { kernel: "6.1.0-41-amd64 (Debian 6.1.158-1)", release: "0.3.0", build: "aaaa" };
const [upgraded, earlier] = [
  { id: "node-1", featureLevel: FEATURE_LEVEL },
  { id: "node-2", featureLevel: 0 },
];

test("a boot has the options of the node's kernel instead of those that an import froze, and then the user's", () => {
  const imported = [OF_0_1_0, OF_0_2_0].map((frozen) => `${frozen} ${CONTAINER_WORKLOAD} loglevel=7`);
  for (const commandLine of [...imported, asContainerCommandLine(`${CONTAINER_WORKLOAD} loglevel=7`)]) {
    const planned = planBootCommandLine("quiet", { commandLine });
    assert.match(planned, /^quiet .* loglevel=7$/);
    assert.doesNotMatch(planned, /initcall_blacklist/);
    assert.ok(supportsPrograms({ commandLine: planned }));
  }
});

test("only a container whose user has named no kernel gets that of the node", () => {
  const empty = {
    disk: "",
    initrd: "",
    digest: "",
    commandLine: "",
    firmware: "",
    guestAgent: false,
    plainHttp: false,
  };
  const uses = (commandLine: string, kernel: string) =>
    usesNodeKernel({ commandLine, source: parseImageSource({ ...empty, kernel }, "source") });
  assert.deepEqual(
    [uses(CONTAINER_WORKLOAD, ""), uses(CONTAINER_WORKLOAD, "/boot/vmlinux"), uses(OF_0_2_0, "")],
    [true, false, false],
  );
});

test("a node of 0.2.0 can use the runtime of another image of its release, and no other", () => {
  const ofDemo = `${OPTIONS} blixard.minimum_memory=80M`;
  assert.deepEqual(
    [`blixard.volumes=no ${OF_0_2_0} ${CONTAINER_WORKLOAD} own=1`, OF_0_1_0, ofDemo].map(findOptionsOfEarlierKernel),
    [OF_0_2_0, undefined, undefined],
  );
});

test("a guest is older only if a boot would make something newer, and nothing older", () => {
  const partFor = (offered: object) => findOlderPart(runtime, { ...runtime, ...offered });
  for (const kernel of ["6.1.0-41-amd64 (Debian 6.1.159-1)", "6.1.0-100-amd64", "6.12.48+deb13-amd64"]) {
    assert.equal(partFor({ kernel }), "kernel");
  }
  assert.deepEqual([partFor({ build: "bbbb" }), findOlderPart(undefined, runtime)], ["runtime", "runtime"]);
  for (const offered of [{}, { kernel: "6.1.0-9-amd64", build: "bbbb" }, { release: "0.2.9", build: "bbbb" }]) {
    assert.equal(partFor(offered), undefined);
  }
});

test("a node of 0.2.0 and what it cannot run are never in one cluster", () => {
  const refusal = { code: "VERSION_UNSUPPORTED", message: /node-2 has release 0\.2/ };
  assert.throws(() => requireNodeKernels([upgraded, earlier], "image app"), refusal);
  requireNodeKernels([upgraded, { ...earlier, removed: true }], "image app");

  const withoutKernel = anImage({ commandLine: CONTAINER_WORKLOAD, files: [aDiskFile()] });
  assert.throws(() => requireKernelOfNode(earlier, () => [withoutKernel]), refusal);
  requireKernelOfNode(upgraded, () => [withoutKernel]);
  requireKernelOfNode(earlier, () => [anImage({ commandLine: CONTAINER_WORKLOAD }), anImage({ files: [aDiskFile()] })]);

  assert.match(whyRuntimeCannotMove({ runtime }, earlier) ?? "", /has release 0\.2/);
  assert.deepEqual(
    [whyRuntimeCannotMove({ runtime }, upgraded), whyRuntimeCannotMove({}, earlier)],
    [undefined, undefined],
  );
});
