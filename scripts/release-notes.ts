// Prints the section of CHANGELOG.md for a tag, or fails if the tag does not fit this checkout:
//
//   node_modules/.bin/node scripts/release-notes.ts v0.1.0

import { readFileSync } from "node:fs";
import { join } from "node:path";

/** @throws Error if the tag names another version than the package, or the changelog has no dated section for it */
export function releaseNotesOf(tag: string, version: string, changelog: string): string {
  if (tag !== `v${version}`) throw new Error(`the tag is ${tag}, but package.json has version ${version}`);
  const heading = new RegExp(`^${RegExp.escape(version)} \\(\\d{4}-\\d\\d-\\d\\d\\)\n`);
  const section = changelog.split(/^## /m).find((text) => heading.test(text));
  if (section === undefined) throw new Error(`CHANGELOG.md has no section "## ${version} (YYYY-MM-DD)"`);
  return section.replace(heading, "").trim();
}

if (import.meta.main) {
  const read = (name: string): string => readFileSync(join(import.meta.dirname, "..", name), "utf8");
  const { version } = JSON.parse(read("package.json")) as { version: string };
  console.log(releaseNotesOf(process.argv[2] ?? "", version, read("CHANGELOG.md")));
}
