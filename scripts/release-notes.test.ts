import assert from "node:assert/strict";
import { test } from "node:test";
import { releaseNotesOf } from "./release-notes.ts";

const changelog = `# Changelog

## 0.3.0 (unreleased)

Later.

## 0.2.0 (2027-02-01)

### Images
- Faster.

## 0.1.0 (2027-01-01)

The first release.
`;

test("the notes of a release are its section of the changelog", () => {
  assert.equal(releaseNotesOf("v0.2.0", "0.2.0", changelog), "### Images\n- Faster.");
});

test("a tag is not released if the package has another version, or the changelog calls it unreleased", () => {
  assert.throws(() => releaseNotesOf("v0.2.0", "0.1.0", changelog), /package\.json has version 0\.1\.0/);
  assert.throws(() => releaseNotesOf("v0.3.0", "0.3.0", changelog), /no section "## 0\.3\.0/);
});
