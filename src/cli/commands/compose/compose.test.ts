// What `blixard compose` does without a cluster.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { commandTable, findCommand } from "../../command-table.ts";
import { loadProject } from "../../compose/read/load-project.ts";
import { Report } from "../../compose/read/value.ts";
import { moveLeadingOptions } from "../../leading-options.ts";
import { parseCommandLine } from "../../parse-command-line.ts";
import { runCli } from "../../run-cli.ts";
import { guessName } from "./guess-name.ts";

async function parse(line: string) {
  const { name, command, rest } =
    (await findCommand(commandTable, moveLeadingOptions(line.split(" ")))) ?? assert.fail(line);
  const parsed = parseCommandLine(name, command, rest, 80);
  return parsed.kind === "run" ? { name, ...parsed.argumentValues, ...parsed.options } : { name, isHelp: true };
}

async function run(words: readonly string[], environment: Record<string, string> = {}) {
  const io = new FakeCliIo({ environment });
  return { exitCode: await runCli(words, io), output: io.output, errors: io.errors };
}

function createFolder(files: Readonly<Record<string, string>>) {
  const folder = mkdtempDisposableSync(join(tmpdir(), "blixard-compose-"));
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder.path, name)), { recursive: true });
    writeFileSync(join(folder.path, name), text);
  }
  return folder;
}

test("the lines of Makefiles mean what they mean in Compose", async () => {
  const cases = {
    "compose -f a.yml -fb.yml -p=shop --profile x --compatibility logs -ft -n all web": {
      ...{ name: "compose logs", file: ["a.yml", "b.yml"], projectName: "shop", profile: ["x"] },
      ...{ follow: true, timestamps: true, tail: undefined, service: ["web"] },
    },
    "--project live compose -p shop exec -T -u root db psql -h localhost --help -- -T": {
      ...{ project: "live", noTty: true, user: "root", service: "db" },
      command: ["psql", "-h", "localhost", "--help", "--", "-T"],
    },
    "compose -p shop run --rm --no-TTY -p 8080:80 --entrypoint= web --version": {
      ...{ projectName: "shop", noTty: true, entrypoint: [], service: "web", command: ["--version"] },
    },
    "compose up -d --build --wait --wait-timeout 60 --remove-orphans --scale web=3": {
      ...{ detach: true, waitTimeout: 60_000, removeOrphans: true, scale: [["web", 3]] },
    },
    "compose down -v --remove-orphans --rmi local -t 0": { volumes: true, timeout: 0 },
    "compose exec -T --help": { isHelp: true },
    "compose --version": { name: "compose version" },
  };
  for (const [line, expected] of Object.entries(cases))
    assert.partialDeepStrictEqual(await parse(line), expected, line);
});

test("what cannot work is refused with its reason, before any call", async () => {
  const cases = {
    "--dry-run up": /--dry-run: .*next: `blixard diff`/s,
    "up --watch": /files are not watched/,
    "exec -d web sh": /ends with the connection/,
    "run -v ./out:/out web": /cannot write to a folder of this machine/,
    "build --build-arg A=1": /would drop this one.*build\.args/s,
    "kill -s HUP": /only SIGKILL/,
    "ps --format {{.Nmae}}": /there is no field Nmae/,
    "up -d --exit-code-from tests": /exclude the options that attach or abort/,
    "-f x.yml attach web": /no command "compose attach", because a program has no terminal/,
  };
  for (const [line, reason] of Object.entries(cases)) {
    const { exitCode, errors } = await run(["compose", ...line.split(" ")]);
    assert.notEqual(exitCode, 0, line);
    assert.match(errors, reason);
  }
});

const SHOP = {
  "shop/.env": "TAG=7\nPRICE=5$$\n",
  "shop/web.env": "MODE=live\nLEVEL=1\n",
  "shop/nginx.conf": "events {}\n",
  "shop/src/deep/x": "",
  "shop/compose.yaml": `services:
  web:
    image: example/web:\${TAG}
    command: serve --home "$$HOME"
    env_file: web.env
    environment: [LEVEL=2, PRICE]
    ports: ["8080:80"]
    volumes: [./nginx.conf:/etc/nginx.conf:ro]
    healthcheck: { test: check, interval: 1m30s, retries: 2 }
    depends_on: { db: { condition: service_healthy } }
  db: { image: "example/db:1", volumes: [data:/data], read_only: true, mem_limit: 64m }
  debug: { image: example/debug, profiles: [tools] }
volumes: { data: }
`,
};

test("config lists names, and finds the files in a folder above", async () => {
  using folder = createFolder(SHOP);
  const config = async (...words: readonly string[]) =>
    (await run(["compose", "--project-directory", join(folder.path, "shop"), "config", ...words])).output;
  assert.equal(await config("--services"), "web\ndb\n");
  assert.equal(await config("--services", "debug"), "debug\n");
  assert.equal(await config("--images"), "example/web:7\nexample/db:1\n");
  assert.equal(await config("--profiles"), "tools\n");
  assert.equal(await config("--volumes"), "data\n");
  const below = ["compose", "--project-directory", join(folder.path, "shop/src/deep"), "config", "--services"];
  assert.equal((await run(below, { COMPOSE_PROFILES: "tools" })).output, "web\ndb\ndebug\n");
  assert.partialDeepStrictEqual(await run([...below, "wbe"]), { exitCode: 1, output: "" });
});

test("config prints one file that means the same without the variables and the files around it", async () => {
  using folder = createFolder(SHOP);
  const config = ["compose", "-f", join(folder.path, "shop/compose.yaml"), "-p", "other", "config", "--format", "json"];
  const { output } = await run(config);
  assert.partialDeepStrictEqual(JSON.parse(output), {
    name: "other",
    services: {
      web: {
        command: ["serve", "--home", "$$HOME"],
        environment: { MODE: "live", LEVEL: "2", PRICE: "5$$" },
        ports: [{ published: "8080", target: 80 }],
        healthcheck: { interval: "1m30s", retries: 2 },
      },
      db: { read_only: true, volumes: [{ type: "volume", source: "data", target: "/data" }] },
    },
  });
  writeFileSync(join(folder.path, "whole.json"), output);
  assert.equal(
    (await run(["compose", "-f", join(folder.path, "whole.json"), "config", "--format", "json"])).output,
    output,
  );
});

test("--project-directory is where paths, .env and the name come from", async () => {
  using folder = createFolder({ ...SHOP, "deploy/compose.yaml": SHOP["shop/compose.yaml"] });
  const words = [
    "compose",
    "-f",
    join(folder.path, "deploy/compose.yaml"),
    "--project-directory",
    join(folder.path, "shop"),
  ];
  const { output, errors } = await run([...words, "config"]);
  assert.match(output, /^name: shop$[^]*example\/web:7[^]*source: \S+\/shop\/nginx\.conf/m, errors);
});

test("the name that is guessed without the parser is the parser's, or none", () => {
  const services = "services:\n  web:\n    image: web\n";
  const sure = ["", "name: shop\n", 'name: "my_shop" # live\r\n', "# name: old\nx-a:\n  name: inner\n"];
  const unsure = [
    "name: ${NAME}\n",
    "name:\n  shop\n",
    '"name": shop\n',
    "name: a\n---\nname: b\n",
    "<<: { name: shop }\n",
    "include: []\n",
    "x-blixard: { project: live }\n",
  ];
  for (const top of sure) {
    const files = [{ path: "/nowhere/folder/compose.yaml", text: top + services }] as const;
    const { name } = loadProject({ files, environment: {}, envFiles: [], profiles: [] }, new Report());
    assert.equal(guessName([top + services]) === "" ? "folder" : guessName([top + services]), name, top);
  }
  for (const top of unsure) assert.equal(guessName([top + services]), undefined, top);
  assert.equal(guessName(["name: one\n", "name: two\n", services]), "two");
});
