import assert from "node:assert/strict";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { withEnvFiles } from "./env-file.ts";

const environment = { OUTER: "outer", EMPTY: "" };

function read(texts: readonly string[], given: readonly string[] = []) {
  using folder = mkdtempDisposableSync(join(tmpdir(), "env-file-"));
  const paths = texts.map((_, index) => `${index}.env`);
  for (const [index, text] of texts.entries()) writeFileSync(join(folder.path, `${index}.env`), text);
  const warnings: string[] = [];
  const warn = (warning: string): void => void warnings.push(warning);
  return { variables: withEnvFiles(given, paths, { directory: folder.path, environment, warn }), warnings };
}

/** `docker compose config` 5.5 gives the same values. */
const VALUES = [
  ["A=value # comment", "value"],
  ["A=value# no comment", "value# no comment"],
  ['A="value # no comment" # comment', "value # no comment"],
  ["export A = two words  ", "two words"],
  ["A: yaml", "yaml"],
  ["A=", ""],
  [String.raw`A='$OUTER \t it\'s'`, String.raw`$OUTER \t it's`],
  [String.raw`A="\"\t\n\\ \$OUTER \q \0101"`, '"\t\n\\ $OUTER \\q A'],
  [String.raw`A=a\tb`, String.raw`a\tb`],
  ['A="first\nsecond"', "first\nsecond"],
  ["A=$OUTER$$OUTER ${OUTER} $ $1", "outer$OUTER outer $ $1"],
  ["A=${OUTER:-x} ${UNSET:-x} ${EMPTY:-x} ${EMPTY-x} ${UNSET-${OUTER}}", "outer x x  outer"],
  ["A=${OUTER:+x} ${UNSET:+x} ${EMPTY:+x} ${EMPTY+x}", "x   x"],
  ["A=${EMPTY?no}${OUTER:-${UNSET:?no}}", "outer"],
  ['A=${UNSET:-{"a":{"b":1}}}}', '{"a":{"b":1}}}'],
] as const;

test("an env file has the values that Compose finds in it, however it was saved", () => {
  for (const [line, value] of VALUES) {
    const text = `# comment\n\n${line}\nB=last\n`;
    const saved = [text, `\uFEFF${text}`, text.replaceAll("\n", "\r\n"), text.trimEnd(), `  ${text}\n \n`];
    for (const each of saved) assert.deepEqual(read([each]), { variables: [`A=${value}`, "B=last"], warnings: [] });
  }
});

test("given variables override files, and later files override earlier ones, whose values they can use", () => {
  const files = ["A=1\nB=1\nOUTER=own\nUNSET\n", "B=$A$GIVEN$OUTER\nGIVEN=file\nEMPTY"];
  assert.deepEqual(read(files, ["GIVEN=2"]).variables, ["GIVEN=2", "A=1", "B=12outer", "OUTER=own", "EMPTY="]);
});

test("a secret stays a reference", () => {
  assert.deepEqual(read(["URL=db://a:${secret:db-1}@db"]).variables, ["URL=db://a:${secret:db-1}@db"]);
});

test("a problem names its line, and never shows a value", () => {
  const { variables, warnings } = read(['A="1\n2"\nPASSWORD=pa$word']);
  assert.equal(variables[1], "PASSWORD=pa");
  assert.match(warnings.join(), /^0\.env:3: PASSWORD names a variable that is not set/);
  const doubling = `A=hunter2\n${"A=$A$A\n".repeat(40)}`;
  const many = Array.from({ length: 600 }, (_, index) => `A${index}=hunter2`).join("\n");
  for (const text of ['A="hunter2', "hunter2 b=1", "hunter2!", "A=${hunter2", "A=${UNSET:?}hunter2", doubling, many]) {
    assert.throws(
      () => read([`\n${text}`]),
      ({ message }: Error) => /^0\.env:\d+: /.test(message) && !message.includes("hunter2"),
    );
  }
});
