// Texts that tell users what to do are full sentences, and short.
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { allCommands } from "#cli/all-commands.ts";
import { configSchema, flattenKeys } from "#config/schema.ts";

const repositoryDir = join(import.meta.dirname, "..");

interface Text {
  readonly where: string;
  readonly text: string;
}

function allHints(): readonly Text[] {
  const files = globSync("src/**/*.ts", { cwd: repositoryDir }).filter((file) => !/^src\/gen\/|\.test\.ts$/.test(file));
  return files.flatMap((file) =>
    [...hintsIn(readFileSync(join(repositoryDir, file), "utf8"))].map((text) => ({ where: file, text })),
  );
}

test("every hint is made of full sentences", () => {
  const hints = allHints();
  assert.ok(hints.length > 150, `only ${hints.length} hints were found: this test no longer recognizes them`);
  assertForm(hints, 240);
});

test("no hint advises to delete a VM or to create it again, which would lose its disks", () => {
  const advice =
    /blixard vm delete|delete (the|this|these|that) (other one|VMs?|orphan) (first|and)|create (it|the VM) again/i;
  assert.deepEqual(
    allHints().filter(({ text }) => advice.test(text)),
    [],
  );
});

test("the help of every command, argument and option is made of full sentences", async () => {
  const commands = Object.entries(allCommands);
  for (const [name, load] of commands) {
    const { arguments: argumentDefinitions, options, summary, description } = await load();
    assertForm([{ where: name, text: summary }], 80);
    if (description !== undefined) assertForm([{ where: name, text: description }], 800);
    const inputs = Object.entries({ ...argumentDefinitions, ...options });
    assertForm(
      inputs.map(([input, { description: text }]) => ({ where: `${name}: ${input}`, text })),
      200,
    );
  }
});

test("the description of every configuration key is made of full sentences", () => {
  assertForm(
    flattenKeys(configSchema).map(({ path, key }) => ({ where: path, text: key.description })),
    320,
  );
});

test("the scan for hints finds each branch of a condition, and no other text", () => {
  const source = [
    'fail({ hint: isFull ? "Free space." : `Check ${join("a", `b`)}.`, other: "not this" });',
    'interface Options { readonly hint: string; readonly kind: "neither" }',
    'fail({ hint: hintFor("nor this") });',
  ].join("\n");
  assert.deepEqual([...hintsIn(source)], ["Free space.", "Check X."]);
});

function assertForm(texts: readonly Text[], maximumLength: number): void {
  const problems = texts.flatMap(({ where, text }) => {
    const faults = [
      ...(/^[A-Z`"[]/.test(text) ? [] : ["does not begin with a capital letter"]),
      ...(/[.?]$/.test(text) ? [] : ["does not end with a full stop"]),
      ...(text.length <= maximumLength ? [] : [`is longer than ${maximumLength} characters`]),
    ];
    return faults.map((fault) => `${where}: "${text}" ${fault}`);
  });
  assert.deepEqual(problems, []);
}

/** The texts behind `hint:`, with X for each placeholder. Hints that a function makes are not seen. */
function* hintsIn(source: string): Iterable<string> {
  for (const { index, 0: key } of source.matchAll(/\bhint:\s*/g)) {
    let depth = 0;
    let previous = ":";
    for (let at = index + key.length; at < source.length; at += 1) {
      const character = source[at] ?? "";
      if (/["'`]/.test(character)) {
        const literal = readLiteral(source, at);
        if (depth === 0 && /[:?]/.test(previous)) yield literal.text;
        at = literal.end;
      } else if (/[({[]/.test(character)) depth += 1;
      else if (/[)}\]]/.test(character)) depth -= 1;
      if (depth < 0 || (depth === 0 && /[,;]/.test(character))) break;
      if (/\S/.test(character)) previous = character;
    }
  }
}

/** @returns the text, and the position of the closing quote */
function readLiteral(source: string, start: number): { readonly text: string; readonly end: number } {
  const quote = source[start];
  let text = "";
  let at = start + 1;
  while (at < source.length && source[at] !== quote) {
    if (source[at] === "\\") {
      text += source[at + 1];
      at += 2;
    } else if (quote === "`" && source.startsWith("${", at)) {
      text += "X";
      at = endOfPlaceholder(source, at + 2) + 1;
    } else {
      text += source[at];
      at += 1;
    }
  }
  return { text, end: at };
}

/** @returns the position of its closing brace */
function endOfPlaceholder(source: string, start: number): number {
  let at = start;
  for (let depth = 1; at < source.length; at += 1) {
    const character = source[at] ?? "";
    if (/["'`]/.test(character)) at = readLiteral(source, at).end;
    else if (character === "{") depth += 1;
    else if (character === "}") depth -= 1;
    if (depth === 0) break;
  }
  return at;
}
