import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { gzipSync } from "node:zlib";
import { BlixardError } from "#base/errors.ts";
import { checkUserData } from "./user-data.ts";

function refusalOf(userData: string): string {
  try {
    checkUserData(userData);
    return "";
  } catch (error) {
    assert.ok(error instanceof BlixardError && error.code === "INVALID_ARGUMENT");
    return error.message;
  }
}

it("user data with gzip is checked like its text, and has a limit", () => {
  const compress = (text: string): string => gzipSync(text).toString("base64");
  const longest = "#!/bin/sh\n".padEnd(256 * 1024, "#");
  assert.equal(refusalOf(compress(longest)), "");
  assert.match(refusalOf(compress(`${longest}#`)), /more than 256 KiB/);
  assert.match(refusalOf(compress(longest).slice(0, -12)), /cannot be decompressed/);
  assert.match(refusalOf(compress("#cloud-config\na: [")), /is not valid YAML/);
  assert.match(refusalOf(compress("packages: []")), /would ignore/);
  assert.match(refusalOf(compress("#!\0")), /is not text/);
});

describe("user data with broken YAML", () => {
  it("is refused with its line number", () => {
    assert.match(refusalOf("#cloud-config\nusers:\n  - name: ada\n shell: /bin/sh\n"), /line 4, column 1/);
    assert.match(refusalOf("#cloud-config\n\tpackages: [nginx]"), /line 2.*[Tt]abs/);
    assert.match(refusalOf("#cloud-config\npackages"), /no settings/);
    assert.match(refusalOf("#cloud-config\n- packages: [nginx]"), /no settings/);
    assert.match(refusalOf("#cloud-config-archive\ntype: text/cloud-config"), /not a list/);
  });

  it("does not repeat the text, which may be a password", () => {
    for (const value of ["'hunter2\nb: 1", "@hunter2", "|hunter2", "| hunter2", ">hunter2", '"\\hunter2"']) {
      const refusal = refusalOf(`#cloud-config\npassword: ${value}`);
      assert.match(refusal, /line \d+, column \d+ is not valid YAML: \w+/);
      assert.doesNotMatch(refusal, /hun|unter/);
    }
  });

  it("is refused for what only PyYAML refuses", () => {
    const refused = [
      ...["runcmd: [[curl, http://example.com/?a=b]]", "a: [:x]", "hostname: {{ name }}", "[a]: b"],
      ...["a:\tb", "a: b\t# c", "a: 1\n\t\nb: 2", 'a: "\u001B[0m"', "a: [test, =]", "a: <<", "<<: 1"],
      ...["expiredate: 2027-02-30", "a: &x 1\nb: &x 2", "password: &hun.ter", "password: !!hunter x"],
    ];
    for (const text of refused) assert.match(refusalOf(`#cloud-config\n${text}`), /line [23].* not valid YAML/, text);
    const accepted = [
      ...["runcmd: [[tar, -xf, -]]", "runcmd: [[curl, 'http://example.com/?a=b']]", "a: http://example.com/?a=b"],
      ...['a: "b\tc" #\td', "a: |\n  all:\n  \tmake", "a: &x {b: 1}\nc: {<<: *x}\nd: {<<: [*x]}", "a: 2028-02-29"],
    ];
    for (const text of accepted) assert.equal(refusalOf(`#cloud-config\n${text}`), "", text);
  });

  it("is reported if it is nested too deeply", () => {
    assert.match(refusalOf(`#cloud-config\na: ${"[".repeat(4000)}`), /nested too deeply/);
  });

  it("is not checked if that would block the node", () => {
    assert.match(refusalOf(`#cloud-config\n${"a: b\n".repeat(500)}a: b: c`), /line 502/);
    assert.equal(refusalOf(`#cloud-config\n${"a: b\n".repeat(5_000)}a: b: c`), "");
  });

  it("is refused only if cloud-init would refuse it", () => {
    const accepted = [
      "",
      "#cloud-config",
      "#cloud-config\n{}",
      "#cloud-config\npackages: [nginx]\npackages: [curl]\n",
      "#cloud-config-archive\n- { type: text/cloud-config, content: 'packages: [nginx]' }",
      "#!/bin/sh\necho a: b: c",
      "## template: jinja\n#cloud-config\nhostname: {{ v1.instance_id }}",
      'Content-Type: multipart/mixed; boundary="x"\nMIME-Version: 1.0\n\n--x\n',
    ];
    for (const userData of accepted) assert.equal(refusalOf(userData), "");
  });
});
