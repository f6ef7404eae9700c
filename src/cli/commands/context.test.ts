import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, beforeEach, describe, test } from "node:test";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { runCli } from "../run-cli.ts";

type Environment = Readonly<Record<string, string>>;

describe("contexts", () => {
  let home: string;
  before(async () => void (home = await mkdtemp(join(tmpdir(), "blixard-contexts-"))));
  after(() => rm(home, { recursive: true }));

  beforeEach(async () => {
    for (const name of ["production", "staging"]) {
      const directory = join(home, "blixard/contexts", name);
      await mkdir(directory, { recursive: true });
      const context = { clusterId: name, clusterName: name, userName: "ada", servers: ["10.0.0.1:7001"] };
      await writeFile(join(directory, "context.json"), JSON.stringify(context));
    }
    await run(["context", "use", "production"]);
  });

  async function run(words: readonly string[], environment: Environment = {}): Promise<FakeCliIo> {
    const io = new FakeCliIo({ environment: { XDG_CONFIG_HOME: home, ...environment } });
    assert.equal(await runCli(words, io), 0, io.errors);
    return io;
  }

  test("after `context use`, commands call that cluster", async () => {
    assert.match((await run(["context", "use", "staging"])).output, /^commands use the context staging from now on$/m);
    const { errors, output } = await run(["context", "list"]);
    assert.match(output, /^\* staging /m);
    assert.equal(errors, "");
  });

  test("nobody believes that commands call a cluster if a variable of the shell prevents it", async () => {
    const overrides: readonly (readonly [Environment, selected: RegExp])[] = [
      [{ BLIXARD_DATA_DIR: "/srv/blixard" }, /^\* local$/m],
      [{ BLIXARD_CONTEXT: "production" }, /^\* production /m],
      [{ BLIXARD_ENDPOINT: "http://127.0.0.1:7001" }, /^(?!.*\*)/s],
    ];
    for (const [environment, selected] of overrides) {
      const warning = new RegExp(
        `${Object.keys(environment)[0]} is set, so commands in this shell do not call staging`,
      );
      assert.match((await run(["context", "use", "staging"], environment)).output, warning);
      const { errors, output } = await run(["context", "list"], environment);
      assert.match(output, selected);
      assert.match(errors, warning);
    }
  });

  test("a variable that selects the current context is no reason for a warning", async () => {
    assert.equal((await run(["context", "list"], { BLIXARD_CONTEXT: "production" })).errors, "");
    assert.match(
      (await run(["context", "remove", "production"], { BLIXARD_DATA_DIR: "/srv/blixard" })).output,
      /^commands use the context local from now on$/m,
    );
  });
});
