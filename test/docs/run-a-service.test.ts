/**
 * Follows the tutorial "Run a service" as a reader with one machine does. The words after the opening fence say how:
 *
 *   sh checkout       runs in the checkout
 *   sh shell          starts the shell that gets the blocks below
 *   sh cluster        runs in that shell, and must succeed
 *   sh cluster fails  the same, but its last command must fail
 *   text output       the block before it has printed these lines, in this order
 *   toml copy=FILE    equals this file
 *   text              not checked
 */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposable, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, join, resolve } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { hasRoot } from "#test/support/capability.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { readSnippets, SERVICE_TUTORIAL } from "./follow-documents.ts";

const cwd = resolve(import.meta.dirname, "../..");

test("a reader runs the shop with PostgreSQL, sees a bad version go back, and restores a backup", async (context) => {
  if (!hasRoot(context)) return;
  await using home = await mkdtempDisposable(join(tmpdir(), "blixard-tutorial-"));
  await using resources = new AsyncDisposableStack();
  let shell: ReturnType<typeof startShell> | undefined;
  let output = "";

  for (const { line, info, text } of readSnippets(SERVICE_TUTORIAL)) {
    const where = `${SERVICE_TUTORIAL}:${line}`;
    const script = text.replaceAll("~/", `${home.path}/`);
    if (info === "sh checkout") {
      await promisify(execFile)("bash", ["-euc", script], { cwd });
    } else if (info === "sh shell") {
      shell = resources.use(startShell(script, home.path));
    } else if (info === "sh cluster" || info === "sh cluster fails") {
      const mustFail = info.endsWith("fails");
      output = await (shell ?? assert.fail()).run(mustFail ? script.replace(/\n$/, " && exit 9; test $? = 1") : script);
      console.log(`${where}\n${output}`);
    } else if (info === "text output") {
      assert.match(output, toPattern(text), where);
    } else if (info.startsWith("toml copy=")) {
      assert.equal(text, await readFile(join(cwd, info.slice("toml copy=".length)), "utf8"), where);
    } else {
      assert.equal(info, "text", where);
    }
  }
});

/** Words with digits, bars and widths differ from run to run. `…` stands for any text. */
function toPattern(shown: string): RegExp {
  const toWord = (word: string): string =>
    /[…█]/.test(word) ? ".*" : /\d/.test(word) ? String.raw`\S+` : RegExp.escape(word);
  const lines = shown.trim().split("\n");
  return new RegExp(lines.map((line) => line.trim().split(/ +/).map(toWord).join(" +")).join("[^]*?"));
}

function startShell(command: string, directory: string) {
  // npm needs a Node.js on the PATH.
  const env = { ...process.env, PATH: [process.env["PATH"], join(cwd, "node_modules/.bin")].join(delimiter) };
  const shell = spawn("bash", ["-c", `exec 2>&1; ${command}`], { cwd, env, stdio: ["pipe", "pipe", "ignore"] });
  const ended = once(shell, "close");
  let output = "";
  let count = 0;
  shell.stdout.setEncoding("utf8").on("data", (text: string) => (output += text));
  shell.stdin.on("error", () => undefined).write("set -euo pipefail\n");
  return {
    /** Resolves with the output of the script. */
    async run(script: string): Promise<string> {
      const [start, file, mark] = [output.length, join(directory, `block-${++count}`), `end of block ${count}\n`];
      await writeFile(file, script);
      shell.stdin.write(`source ${file} </dev/null; echo ${mark}`);
      await waitFor(`the end of:\n${script}`, () => {
        assert.equal(shell.exitCode, null, `${script}\n${output.slice(start)}`);
        assert.doesNotMatch(output, /^node-\d (?:has logged an error|ended with).*/m);
        return output.includes(mark, start);
      });
      return output.slice(start, output.indexOf(mark, start));
    },
    async [Symbol.asyncDispose](): Promise<void> {
      shell.stdin.end();
      await ended;
    },
  };
}
