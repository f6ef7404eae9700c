/** Each command that a document names exists with its options, in a block of shell or in a sentence. */
import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { allCommands } from "#cli/all-commands.ts";
import { optionName } from "#cli/command.ts";
import { findCommand } from "#cli/command-table.ts";
import { moveLeadingOptions } from "#cli/leading-options.ts";
import { namedCommands } from "./markdown.ts";

const repositoryDir = join(import.meta.dirname, "../..");
const documents = ["README.md", ...globSync("docs/{tutorials,how-to,explanation}/*.md", { cwd: repositoryDir })];

async function findMistakes(markdown: string): Promise<readonly string[]> {
  const mistakes: string[] = [];
  for (const words of namedCommands(markdown)) {
    const found = await findCommand(allCommands, moveLeadingOptions(words));
    if (found === undefined) {
      const isFamily = Object.keys(allCommands).some((name) => name.startsWith(`${words.join(" ")} `));
      if (!isFamily) mistakes.push(`there is no command ${words.join(" ")}`);
      continue;
    }
    const known = Object.keys(found.command.options).map((property) => `--${optionName(property)}`);
    const unknown = found.rest.filter((word) => word.startsWith("--") && !known.includes(word));
    mistakes.push(...unknown.map((option) => `${found.name} has no option ${option}`));
  }
  return mistakes;
}

for (const document of documents.toSorted()) {
  test(`the commands and options in ${document} exist`, async () => {
    assert.deepEqual(await findMistakes(readFileSync(join(repositoryDir, document), "utf8")), []);
  });
}

test("a wrong command or option is found, but not one that belongs to another program", async () => {
  const markdown = [
    "Run `blixard vm make web`, or see `blixard explain`.",
    "```sh node",
    "bin/blixard vm exec web --tty -- ls --all | grep --count a # not --this",
    "systemctl stop blixard && blixard vm stop web \\",
    "  --gently",
    "```",
  ].join("\n");
  assert.deepEqual(await findMistakes(markdown), ["vm stop has no option --gently", "there is no command vm make web"]);
});
