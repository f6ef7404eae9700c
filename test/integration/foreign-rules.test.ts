/**
 * Some checks refuse input in the name of another program. Each of them must agree with that program.
 *
 * Where we cannot know that program's answer, we accept the input.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { parseContainerImageName } from "#cli/registry/image-name.ts";
import { checkUserData } from "#control/vm/user-data.ts";
import { parseSshKeys, parseUserData } from "#model/vm/cloud-init.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { startDockerRegistry } from "#test/support/docker-registry.ts";
import { imageTools } from "#test/support/image-files.ts";

const directory = mkdtempSync(join(tmpdir(), "blixard-rules-"));
after(() => rmSync(directory, { recursive: true }));

/** @param complaints of the other program, for each input; empty if it took the input */
function assertAgreement(
  inputs: readonly string[],
  complaints: readonly string[],
  check: (input: string) => unknown,
): void {
  const differences = inputs.flatMap((input, index) => {
    const [ours, theirs] = [refusalOf(() => check(input)), complaints[index]];
    return (ours === "") === (theirs === "") ? [] : [{ input, ours, theirs }];
  });
  assert.deepEqual(differences, []);
  assert.ok(complaints.includes("") && complaints.some((complaint) => complaint !== ""), "it takes all or nothing");
}

function refusalOf(check: () => unknown): string {
  try {
    check();
    return "";
  } catch (error) {
    if (error instanceof BlixardError) return error.message;
    throw error;
  }
}

test("user data is refused only if cloud-init cannot use it", () => {
  const included = join(directory, "included");
  writeFileSync(included, "#cloud-config\na: 1\n");
  const parts = "\n--b\nContent-Type: text/cloud-config\n\na: 1\n--b--\n";
  const multiPart = 'Content-Type: multipart/mixed; boundary="b"\n';
  const kinds = [
    "#cloud-config\na: 1\n",
    "#!/bin/sh\ntrue\n",
    "#cloud-config-archive\n- type: text/cloud-config\n  content: 'a: 1'\n",
    "## template: jinja\n#cloud-config\na: {{ v1.local_hostname }}\n",
    `${multiPart}MIME-Version: 1.0\n${parts}`,
  ];
  const inputs = [
    ...["", "\n", "\r\n\n", "  ", "\ufeff", "# comment\n", "---\n"].flatMap((start) =>
      kinds.map((kind) => start + kind),
    ),
    ...kinds.map((kind) => kind.replaceAll("\n", "\r\n")),
    ...[
      "#Cloud-Config",
      "#cloud-config  ",
      "#cloud-config for web",
      "#cloud-configuration",
      "# cloud-config",
      "#cloud",
    ].map((marker) => `${marker}\na: 1\n`),
    ...["#include\n", "#include ", "#include-once\n", "#INCLUDE\n"].map((marker) => `${marker}file://${included}\n`),
    "#cloud-boothook\n#!/bin/sh\ntrue\n",
    '#cloud-config-jsonp\n[{"op": "add", "path": "/a", "value": 1}]\n',
    "#part-handler\ndef list_types(): return []\ndef handle_part(data, ctype, filename, payload): pass\n",
    "##template:jinja\n#cloud-config\na: 1\n",
    "## template:jinja\n#cloud-config\na: 1\n",
    "## Template: Jinja \n\n#!/bin/sh\ntrue\n",
    "## template: jinja\na: 1\n",
    "## template: jinja\n{% set a = 1 %}\n#cloud-config\na: {{ a }}\n",
    `${multiPart}${parts}`,
    `mime-version: 1.0\n${multiPart}${parts}`,
    `From nobody Thu Jan  1 00:00:00 2026\n${multiPart}MIME-Version: 1.0\n${parts}`,
    "MIME-Version: 1.0\nContent-Type: text/x-shellscript\n\n#!/bin/sh\ntrue\n",
    "Subject: hello\n\na: 1\n",
    "a: 1\n",
    "echo hello\n",
    ...[
      "a: 1\na: 2",
      "a: [1,",
      "a: b: c",
      "a:\n\tb: 1",
      "a: 1\n b: 2",
      'a: "open',
      'a: "\\q"',
      "- a",
      "text",
      "---\na: 1\n...",
      "a: 1\n---\nb: 2",
      "a: &x 1\nb: *x",
      "a: *unknown",
      "a: !unknown 1",
      "a: !!binary aGk=",
      "a: &x {b: 1}\nc:\n  <<: *x",
      "a: [\n1,\n2\n]",
      "a:\n  b: [\n    1\n  ]",
      "a:\n  b: {\nc: 1 }",
      'a: "two\nlines"',
      "a:\n  - 'two\n  lines'",
      'a: "b"#comment',
      "a: @b",
      "a: |\n  text\n\ttab",
      "runcmd:\n- echo a: b\n- [sh, -c, 'true']",
    ].map((yaml) => `#cloud-config\n${yaml}\n`),
    "\n#CLOUD-CONFIG\na: [1,\n",
  ];
  const python = findTool("python3", { ...imageTools.tools, path: "" });
  const packages = join(imageTools.tools.cacheDir, "root/usr/lib/python3/dist-packages");
  const output = execFileSync(python, ["-B", join(import.meta.dirname, "../support/cloud-init.py")], {
    input: JSON.stringify(inputs),
    env: { ...toolEnvironment(python, imageTools.tools), PYTHONPATH: packages },
    encoding: "utf8",
  });
  assertAgreement(inputs, JSON.parse(output) as string[], (input) => checkUserData(parseUserData(input, "userData")));
});

test("a script after an empty line is stored so that the kernel can run it", () => {
  assert.equal(parseUserData("\n  #!/bin/sh\ntrue\n", "userData"), "#!/bin/sh\ntrue\n");
});

test("a public key is refused only if OpenSSH cannot read it", () => {
  const keys = [["ed25519"], ["rsa", "-b", "1024"], ...["256", "384", "521"].map((bits) => ["ecdsa", "-b", bits])].map(
    (type) => {
      const path = join(directory, type.join(""));
      execFileSync("ssh-keygen", ["-q", "-N", "", "-C", "", "-f", path, "-t", ...type]);
      return readFileSync(`${path}.pub`, "utf8").trim();
    },
  );
  // Only a hardware token can create such a key, so this one is put together from the first key.
  const field = (text: string): Buffer => Buffer.from([0, 0, 0, text.length, ...Buffer.from(text)]);
  const point = Buffer.from(keys[0]?.split(" ")[1] ?? "", "base64").subarray(-36);
  const token = "sk-ssh-ed25519@openssh.com";
  keys.push(`${token} ${Buffer.concat([field(token), point, field("ssh:")]).toString("base64")}`);
  const inputs = keys.flatMap((key) => [
    key,
    `${key} Ada's laptop, 2026`,
    `  ${key.replace(" ", "\t")}\tada`,
    key.replace(" ", "  "),
    key.slice(0, -1),
    key.slice(0, -8),
    `${key.slice(0, 60)} ${key.slice(60)}`,
    key.replace(/^\S+/, "ssh-rsa"),
    key.replace(/^\S+/, "ssh-other"),
    key.replace(/^\S+ /, ""),
  ]);
  const complaints = inputs.map(
    (input) => spawnSync("ssh-keygen", ["-l", "-f", "-"], { input, encoding: "utf8" }).stderr,
  );
  assertAgreement(inputs, complaints, (input) => parseSshKeys([input], "sshKeys"));
});

test("the name of a container image is refused only if Docker's registry refuses it", async () => {
  await using registry = await startDockerRegistry(directory);
  const paths = [
    "a",
    "a/b/c",
    "a.b",
    "a..b",
    "a_b",
    "a__b",
    "a___b",
    "a---b",
    "a-",
    "-a",
    "_a",
    "a._b",
    "A",
    "9",
    "a+b",
  ];
  const tags = ["V1.0_b-c", "_a", "-a", ".a", "a+b", "a".repeat(128), "a".repeat(129)];
  const inputs = [...paths.map((path) => `team/${path}:v1`), ...tags.map((tag) => `team/app:${tag}`)];
  const complaints = await Promise.all(
    inputs.map(async (input) => {
      const response = await fetch(`http://${registry.host}/v2/${input.replace(":", "/manifests/")}`);
      const text = await response.text();
      // For a valid name, it asks for a login.
      return response.status === 401 ? "" : text;
    }),
  );
  assertAgreement(inputs, complaints, (input) => parseContainerImageName(`docker://${registry.host}/${input}`));
});
