// Shell scripts pass ShellCheck, wherever they are in the repository.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempDisposableSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { agentHooksScript } from "#runtime/qemu/seed/agent-hooks.ts";
import { agentServiceScript } from "#runtime/qemu/seed/guest-agent-service.ts";
import { settingsScript } from "#runtime/qemu/seed/guest-settings-service.ts";
import { listFiles, repositoryDir } from "../scripts/test/repository.ts";

/** The scripts of 0.1.0 are not checked. Add none to this list. */
const EXEMPT = [
  ".ci/run",
  "bin/blixard",
  "deploy/debian/postinst",
  "deploy/debian/postrm",
  "deploy/debian/prerm",
  "examples/postgres/build",
  "examples/postgres/start-postgres",
  "examples/shop/build",
  "scripts/check-node-optimizer.sh",
];

const SHELL_EXTENSION = /\.(?:ba|da|k)?sh$/;
const SHELL_SHEBANG = /^#!.*[/ ](?:a|ba|da|k)?sh\s/;
/** A file that is only sourced has no first line for the kernel. */
const SHELL_DIRECTIVE = /^# shellcheck shell=/;

test("every file that a guest's shell reads is known as a script, also if it is only sourced", () => {
  const ofGuests = listFiles().filter((file) => /^(?:guest\/boot|images\/demo)\/[^/]*(?<!\.md|\.ts)$/.test(file));
  assert.ok(ofGuests.includes("guest/boot/init"));
  assert.deepEqual(
    ofGuests.filter((file) => EXEMPT.includes(file) || !isShellScript(join(repositoryDir, file))),
    [],
  );
});

test("the scripts that the node writes for guests pass ShellCheck", () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "blixard-scripts-"));
  const service = agentServiceScript(
    { hasTelemetry: true, hasSecrets: true },
    { hostname: "a", address: "", domain: "" },
  );
  const files = {
    "service.sh": service,
    "service-hooks.sh": /^cat >\$state\/hooks <<'END'\n(.*?)^END$/ms.exec(service)?.[1] ?? assert.fail(service),
    "hooks.sh": readFileSync(join(repositoryDir, "guest/boot/hooks"), "utf8") + agentHooksScript,
    "settings.sh": settingsScript("a", ["first key", "second key"]),
  };
  for (const [name, text] of Object.entries(files))
    writeFileSync(join(folder.path, name), `# shellcheck shell=dash\n${text}`);
  assert.deepEqual(checkScripts(folder.path, Object.keys(files)), []);
});

test("every shell script that is not exempt passes ShellCheck", () => {
  const files = listFiles().filter((file) => !EXEMPT.includes(file));
  assert.deepEqual(checkScripts(repositoryDir, files), []);
});

test("only shell scripts that exist are exempt", () => {
  const present = listFiles().filter((file) => EXEMPT.includes(file) && isShellScript(join(repositoryDir, file)));
  assert.deepEqual(present.toSorted(), EXEMPT.toSorted());
});

test("a bad script is found by its extension or by its first line", () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "blixard-scripts-"));
  const files = {
    "by-extension.sh": "# shellcheck shell=sh\nls $1\n",
    "by-path": "#!/bin/sh -e\nls $1\n",
    "by-env": "#!/usr/bin/env bash\nls $1\n",
    "only-sourced": "# shellcheck shell=dash\nls $1\n",
    "good.sh": '#!/bin/sh\nls "$1"\n',
    "other-language": "#!/usr/bin/env node\nls $1\n",
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder.path, name), text);
  assert.deepEqual(
    checkScripts(folder.path, Object.keys(files)).map((line) => line.replace(/:.* /, " ")),
    ["by-extension.sh [SC2086]", "by-path [SC2086]", "by-env [SC2086]", "only-sourced [SC2086]"],
  );
});

/** Returns one line for each finding in those of the files that are shell scripts. */
function checkScripts(folder: string, files: readonly string[]): string[] {
  const scripts = files.filter((file) => isShellScript(join(folder, file)));
  if (scripts.length === 0) return [];
  const args = ["--norc", "--external-sources", "--format=gcc", "--", ...scripts];
  const { error, status, stdout, stderr } = spawnSync("shellcheck", args, { cwd: folder, encoding: "utf8" });
  assert.equal(error, undefined, "ShellCheck did not start. Run `npm run setup` to install it.");
  const findings = stdout.split("\n").filter((line) => line !== "");
  assert.equal(status, findings.length === 0 ? 0 : 1, stderr);
  return findings;
}

function isShellScript(path: string): boolean {
  const text = readFileSync(path, "latin1");
  return SHELL_EXTENSION.test(path) || SHELL_SHEBANG.test(text) || SHELL_DIRECTIVE.test(text);
}
