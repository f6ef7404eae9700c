// The registry of what a rolling upgrade needs has no entry that is unused or outdated.
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { canWorkTogether, isEarlierRelease } from "#model/cluster/release.ts";
import { FEATURE_LEVEL, hasFeature, OLDEST_RELEASE, upgradeFeatures } from "#model/cluster/rolling-upgrade.ts";

const repositoryDir = join(import.meta.dirname, "..");
const read = (file: string): string => readFileSync(join(repositoryDir, file), "utf8");
const entries = Object.entries(upgradeFeatures);

test("the oldest release that is accepted is this one or its neighbour", () => {
  const { version } = JSON.parse(read("package.json")) as { version: string };
  assert.ok(canWorkTogether(OLDEST_RELEASE, version), `Raise OLDEST_RELEASE to the release before ${version}.`);
});

test("every entry is for the upgrade from the oldest release to the next one", () => {
  const outdated = entries.filter(([, { since }]) => !isEarlierRelease(OLDEST_RELEASE, since));
  assert.deepEqual(outdated, [], `Release ${OLDEST_RELEASE} has these features. Delete the entries and their code.`);
  assert.deepEqual(
    entries.filter(([, { since }]) => !canWorkTogether(OLDEST_RELEASE, since)),
    [],
  );
});

test("the program uses every entry", () => {
  const files = globSync("src/**/*.{ts,tsx}", { cwd: repositoryDir, exclude: ["src/gen/**", "**/*.test.ts"] });
  const users = files.map(read).filter((text) => /\b(?:hasFeature|allServersHave|forOlderPeers)\(/.test(text));
  assert.deepEqual(
    entries.filter(([name]) => !users.some((text) => text.includes(`"${name}"`))),
    [],
  );
});

test("each entry has a level of its own, which this program has reached", () => {
  const levels = entries.map(([, { level }]) => level);
  assert.equal(new Set(levels).size, levels.length, "two entries have one level");
  assert.ok(Math.max(...levels) <= FEATURE_LEVEL, "Raise FEATURE_LEVEL.");
});

test("a peer has the features up to its level, and one without a level has none", () => {
  const { level } = upgradeFeatures.featureLevels;
  assert.deepEqual(
    [undefined, level - 1, level, level + 1].map((featureLevel) => hasFeature({ featureLevel }, "featureLevels")),
    [false, false, true, true],
  );
});
