import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { MAXIMUM_USER_DATA_BYTES, parseSshKeys, parseUserData } from "./cloud-init.ts";

function refusalOf(parse: () => unknown): BlixardError {
  try {
    parse();
  } catch (error) {
    assert.ok(error instanceof BlixardError);
    return error;
  }
  throw new Error("it was accepted");
}

const body = "AAAAC3NzaC1lZDI1NTE5AAAAIKKvQfcPD3QyNmDpTo5WX0lVrXbVvXnZmtO1Lk0vC5nT";

describe("SSH keys", () => {
  it("are refused without being shown if they are private keys", () => {
    const text = "-----BEGIN OPENSSH PRIVATE KEY-----\nsecret";
    const { message, hint = "" } = refusalOf(() => parseSshKeys([text], "keys"));
    assert.match(message, /private key/);
    assert.match(hint, /\.pub/);
    assert.doesNotMatch(message + hint, /secret/);
  });

  it("cannot add options or lines to the guest's list", () => {
    for (const text of [`command="x" ssh-ed25519 ${body}`, `ssh-ed25519 ${body} a\nssh-rsa ${body}`, "ssh-rsa", ""])
      assert.match(refusalOf(() => parseSshKeys([text], "keys")).message, /not a complete public key/);
  });
});

describe("user data", () => {
  it("has a limit in bytes, not in characters", () => {
    const text = `#!/bin/sh\n#${"ü".repeat(MAXIMUM_USER_DATA_BYTES / 2)}`;
    assert.match(refusalOf(() => parseUserData(text, "userData")).message, /too many/);
    assert.equal(parseUserData(text.slice(0, -8), "userData"), text.slice(0, -8));
  });
});

it("gzip that is too large is refused with the limit of its file, not that of its base64", () => {
  const largest = "H4sI".padEnd(64 * 1024, "A");
  assert.equal(parseUserData(largest, "userData"), largest);
  assert.throws(() => parseUserData(`${largest}AA==`, "userData"), /more than 48 KiB with gzip/);
});
