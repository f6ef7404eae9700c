import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { runOn } from "#test/support/fake-vm.ts";
import { optionName } from "./command.ts";
import { allCommands } from "./all-commands.ts";
import { parseCommandLine } from "./parse-command-line.ts";
import { runCli } from "./run-cli.ts";

const entries = Object.entries(allCommands);
const commands = await Promise.all(
  entries.map(async ([name, load]) => {
    const command = await load();
    return {
      name,
      /** One valid word for each argument. */
      words: Object.values(command.arguments).map(({ values, afterDashes }) => ({
        before: afterDashes === true ? ["--"] : [],
        word: values?.[0] ?? "web",
      })),
      options: Object.entries(command.options)
        .filter(([, { placeholder }]) => placeholder !== undefined)
        .map(([property, { repeatable }]) => ({ property, option: `--${optionName(property)}`, repeatable })),
      parse: (argv: readonly string[]) => parseCommandLine(name, command, argv, 80),
    };
  }),
);

test("an empty value is an error, for every argument and every option of every command", () => {
  for (const { name, words, options, parse } of commands) {
    const argumentsWith = (emptyIndex?: number) =>
      words.flatMap(({ before, word }, index) => [...before, index === emptyIndex ? "" : word]);
    const lines = [
      ...words.map((_, index) => argumentsWith(index)),
      // As in Docker, an empty entrypoint has a meaning.
      ...options
        .filter(({ option }) => option !== "--entrypoint")
        .flatMap(({ option }) =>
          [[option, ""], [option, " "], [`${option}=`]].map((given) => [...given, ...argumentsWith()]),
        ),
    ];
    assert.equal(parse(argumentsWith()).kind, "run");
    for (const argv of lines)
      assert.throws(() => parse(argv), { code: "USAGE", message: /is empty/ }, `${name} ${JSON.stringify(argv)}`);
  }
});

test("no option of any command drops a value: it adds up, or is refused when it is given twice", () => {
  const key = (letter: string) => `ssh-ed25519 ${letter.repeat(68)}`;
  const examples: Readonly<Record<string, readonly [string, string]>> = {
    state: ["failed", "lost"],
    egressRange: ["10.0.0.0/8", "192.168.0.0/16"],
    publish: ["80", "81"],
    disk: ["name=a,size=1GiB", "name=b,size=1GiB"],
    mount: [`${import.meta.filename}:/a`, `${import.meta.filename}:/b`],
    program: ["one -- true", "two -- true"],
    status: ["running", "exited"],
    filter: ["name=a", "name=b"],
    "compose run volume": ["./a:/a:ro", "./b:/b:ro"],
    sshKey: [key("A"), key("B")],
  };
  for (const { name, words, options, parse } of commands) {
    for (const { property, option, repeatable } of options) {
      const [first, second] = examples[`${name} ${property}`] ?? examples[property] ?? ["a=1", "b=2"];
      const argv = [option, first, option, second, ...words.flatMap(({ before, word }) => [...before, word])];
      if (repeatable) {
        const line = parse(argv);
        const values = line.kind === "run" ? line.options[property] : undefined;
        assert.equal(values instanceof Object && Object.keys(values).length, 2, `${name} ${option}`);
      } else assert.throws(() => parse(argv), { code: "USAGE", message: /given twice/ }, `${name} ${option}`);
    }
  }
});

test("two values for one label or variable are refused, and so is an empty word among several", async () => {
  await using node = await FakeNode.start({});
  const twice = join(node.directory, "twice.toml");
  await writeFile(twice, '[[vm]]\nimage = "app"\nenvironment = ["A=1", "A=2"]');
  const empty = join(node.directory, "empty.toml");
  await writeFile(empty, '[[vm]]\nimage = "app"\nuser = ""\nuser_data = ""');
  for (const [argv, expected] of [
    [["list", "--label", "app=a", "--label", "app=b"], /--label: "app" is given twice/],
    [["update", "web", "-l", "app=a", "-l", "app=b"], /--label: "app" is given twice/],
    [["create", "web", "--image", "app", "-e", "A=1", "-e", "A=2"], /--env: "A" is given twice/],
    [["create", "web", "-f", twice], /"A" has two values/],
    [["create", "web", "-f", empty], /user\b.*not empty.*user_data.*not empty/s],
    [["delete", "web", ""], /is empty/],
    [["list", "--state", "constructor"], /is not a valid state/],
  ] as const) {
    const { exitCode, io } = await runOn(node, ["vm", ...argv]);
    assert.notEqual(exitCode, 0);
    assert.match(io.errors, expected);
  }
  assert.deepEqual(node.calls, []);
});

test("an empty variable does not send a command to another cluster, or start a node in another directory", async () => {
  for (const variable of ["BLIXARD_CONTEXT", "BLIXARD_ENDPOINT", "BLIXARD_DATA_DIR", "BLIXARD_NODE__DATA_DIR"]) {
    const io = new FakeCliIo({ environment: { [variable]: "" } });
    assert.equal(await runCli(["vm", "delete", "web"], io), 2);
    assert.match(io.errors, new RegExp(`^error: ${variable} is empty`));
  }
  const io = new FakeCliIo({ environment: { BLIXARD_CONFIG: "", BLIXARD_DATA_DIR: "" } });
  assert.equal(await runCli(["config", "show"], io), 2);
  assert.match(io.errors, /BLIXARD_DATA_DIR.*expected a path/s);
});
