// The order of precedence was compared with `docker compose config` 5.5.
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { runCli } from "../run-cli.ts";

type Texts = Readonly<Record<string, string>>;

const FILES: Texts = {
  "compose.yaml": "services: { web: { image: 'app:${TAG:-unset}' }, tool: { image: tool, profiles: [tools] } }",
  "compose.override.yaml": "services: { web: { ports: ['9229:9229'] } }",
  "compose.prod.yaml": "services: { web: { ports: ['443:443'] } }",
};
const PRODUCTION = "COMPOSE_FILE=compose.yaml:compose.prod.yaml\n";

/** `@` stands for the folder in options and variables. */
async function convert(files: Texts, shell: Texts = {}, ...options: readonly string[]) {
  const folder = join(await createTestFolder("blixard-compose-"), "shop");
  for (const [name, text] of Object.entries({ ...FILES, ...files })) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), text);
  }
  const locate = (text: string): string => text.replaceAll("@", folder);
  const environment = Object.fromEntries(Object.entries(shell).map(([name, value]) => [name, locate(value)]));
  const io = new FakeCliIo({ environment });
  await runCli(["convert", ...(options.includes("-f") ? options : ["-f", "@", ...options]).map(locate)], io);
  const errors = io.errors.replaceAll(/\S*\/shop\//g, "");
  return { toml: io.output, errors, read: /^Files read: (.*)$/m.exec(errors)?.[1] ?? errors };
}

test("COMPOSE_FILE in .env chooses the files, however that file was saved", async () => {
  for (const text of [
    PRODUCTION,
    `\uFEFF${PRODUCTION.replace("\n", "\r\n")}`,
    `A=compose\nexport COMPOSE_FILE="$A.yaml:./$A.prod.yaml" # live`,
  ]) {
    const { toml, read } = await convert({ ".env": text });
    assert.equal(read, "compose.yaml, compose.prod.yaml, .env");
    assert.match(toml, /443/);
    assert.doesNotMatch(toml, /9229/);
  }
  const separated = "COMPOSE_PATH_SEPARATOR=;\nCOMPOSE_FILE=compose.yaml;compose.prod.yaml";
  assert.equal((await convert({ ".env": separated })).read, "compose.yaml, compose.prod.yaml, .env");
});

test("-f comes before the shell, the shell before .env, and .env before the usual files", async () => {
  const shell = { COMPOSE_FILE: "compose.yaml" };
  assert.equal(
    (await convert({}, shell, "-f", "@/compose.yaml", "-f", "@/compose.prod.yaml")).read,
    "compose.yaml, compose.prod.yaml",
  );
  assert.equal((await convert({ ".env": PRODUCTION }, {}, "-f", "@/compose.yaml")).read, "compose.yaml, .env");
  assert.equal((await convert({ ".env": PRODUCTION }, shell)).read, "compose.yaml, .env");
  assert.equal((await convert({ ".env/pyvenv.cfg": "" })).read, "compose.yaml, compose.override.yaml");
  assert.equal((await convert({ "compose.override.yml": "{}" })).read, "compose.yaml, compose.override.yml");
});

test("--env-file comes before COMPOSE_ENV_FILES, and both replace .env", async () => {
  const files = { ".env": "TAG=dev", "a.env": `${PRODUCTION}TAG=a`, "b.env": "TAG=b" };
  const shell = { COMPOSE_ENV_FILES: "@/a.env,@/b.env" };
  const listed = await convert(files, shell);
  assert.equal(listed.read, "compose.yaml, compose.prod.yaml, a.env, b.env");
  assert.match(listed.toml, /app:b/);
  assert.equal(
    (await convert(files, shell, "--env-file", "@/b.env")).read,
    "compose.yaml, compose.override.yaml, b.env",
  );
  assert.equal((await convert(files, {}, "--env-file", "@/a.env")).read, "compose.yaml, compose.prod.yaml, a.env");
  assert.match((await convert({ ...files, ".env": "COMPOSE_ENV_FILES=b.env\nTAG=dev" })).toml, /app:dev/);
});

test("COMPOSE_DISABLE_ENV_FILE turns only .env off", async () => {
  const files = { ".env": `${PRODUCTION}TAG=dev`, "b.env": "TAG=b" };
  const off = { COMPOSE_DISABLE_ENV_FILE: "1" };
  assert.equal((await convert(files, off)).read, "compose.yaml, compose.override.yaml");
  assert.match((await convert(files, off, "--env-file", "@/b.env")).toml, /app:b/);
  assert.match((await convert(files, { COMPOSE_DISABLE_ENV_FILE: "false" })).toml, /app:dev/);
  assert.match((await convert(files, { COMPOSE_DISABLE_ENV_FILE: "yes" })).errors, /neither true nor false/);
});

test("the .env that names a file in another folder overrides the .env beside that file", async () => {
  const { toml, read } = await convert({
    ".env": "COMPOSE_FILE=deploy/compose.yaml\nCOMPOSE_PROJECT_NAME=live\nVERSION=7",
    "deploy/.env": "COMPOSE_PROJECT_NAME=other\nCOMPOSE_PROFILES=tools\nVERSION=1\nTAG=v$VERSION",
    "deploy/compose.yaml": FILES["compose.yaml"] ?? "",
  });
  assert.equal(read, "deploy/compose.yaml, deploy/.env, .env");
  for (const part of [/app:v7/, /name = "live-web"/, /name = "live-tool"/]) assert.match(toml, part);
});

test("a COMPOSE_FILE that cannot be followed never leads to the override file", async () => {
  for (const [text, shell, problem] of [
    ["COMPOSE_FILE=", {}, /COMPOSE_FILE is empty/],
    [
      "COMPOSE_FILE=compose.yaml;compose.prod.yaml",
      {},
      /names compose.yaml;compose.prod.yaml, which does not exist.*COMPOSE_PATH_SEPARATOR/s,
    ],
    [`${PRODUCTION}A="open`, {}, /\.env:2: the value has no closing quote/],
    ["", { COMPOSE_FILE: import.meta.filename }, /COMPOSE_FILE of the shell names no file of/],
  ] as const) {
    const { toml, errors } = await convert({ ".env": text }, shell);
    assert.match(errors, problem);
    assert.equal(toml, "");
  }
});
