import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { earlierContainerSettings } from "./earlier-container-settings.ts";

// As `guest/boot/enter-container` combines the functions of the image with the settings of the VM.
const IMAGE = `
user=5:6
enter_image() { echo "$user"; printf '<%s>' A=image "$@"; }
image_program() { [ $# -gt 0 ] || set -- serve; enter /run.sh "$@"; }
enter() { enter_image "$@"; }
program() { image_program; }
`;

const unchanged = parseVmSpec({ image: "app" });

const started = (settings = ""): string =>
  execFileSync("sh", { input: `${IMAGE}${settings}program`, encoding: "utf8" });

test("a container image runs its own program, or the one in the VM's settings", () => {
  assert.equal(earlierContainerSettings(unchanged), undefined);
  assert.equal(started(), "5:6\n<A=image></run.sh><serve>");
  assert.equal(
    started(earlierContainerSettings({ ...unchanged, environment: ["B=it's $HOME\nand more", "C="] })),
    "5:6\n<A=image><B=it's $HOME\nand more><C=></run.sh><serve>",
  );
  assert.equal(
    started(earlierContainerSettings({ ...unchanged, command: ["test", "", "$(reboot)"], user: "ada:7" })),
    "ada:7\n<A=image></run.sh><test><><$(reboot)>",
  );
});

test("--entrypoint replaces the image's entrypoint and its command, as in Docker", () => {
  const run = (entrypoint: string[], command: string[]): string =>
    started(earlierContainerSettings({ ...unchanged, entrypoint, command }));
  assert.equal(run(["sh"], []), "5:6\n<A=image><sh>");
  assert.equal(run(["sh"], ["-c", "id"]), "5:6\n<A=image><sh><-c><id>");
  assert.equal(run([""], ["id"]), "5:6\n<A=image><id>");
});
