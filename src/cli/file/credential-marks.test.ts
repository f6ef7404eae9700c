import assert from "node:assert/strict";
import { mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { findMarked } from "#model/secret/credential-marks.ts";
import { convertProject } from "#test/support/compose-project.ts";
import { mergeVmDrafts } from "../vm/vm-draft.ts";
import { type TableValues, vmDraftOf } from "./file-format.ts";
import { parseFile } from "./read-file.ts";

const markedIn = (values: TableValues): readonly string[] =>
  findMarked(vmDraftOf(values)).map(({ key, start, value }) => `${key} at ${start}: ${value}`);

test("a Compose file marks a credential wherever the cluster would not find it", () => {
  const project = convertProject(
    `services:
  web:
    image: app
    command: serve \${DB_PASSWORD} \${MODE}
    environment: { CONFIG: "\${MODE}|\${API_TOKEN}", JOINED: "\${JOINED}" }
    env_file: web.env
    healthcheck: { test: [CMD, check, postgres, "\${DB_PASSWORD}"] }
`,
    {
      files: {
        ".env": "DB_PASSWORD=postgres\nMODE=production\nAPI_TOKEN=tuliptree\nJOINED=a-${API_TOKEN}\n",
        "web.env": "FROM_FILE=b-${API_TOKEN}\n",
      },
    },
  );
  assert.deepEqual(markedIn(project.sent("group", "shop-web")), [
    "command.1 at 0: postgres",
    "environment.CONFIG at 11: tuliptree",
    "environment.FROM_FILE at 2: tuliptree",
    "environment.JOINED at 2: tuliptree",
    "readyCommand at 16: postgres",
  ]);
});

test("the usual ways to pass a password need no mark", () => {
  const project = convertProject(
    `services:
  web:
    image: app
    command: serve --requirepass \${DB_PASSWORD}
    environment: { PGPASSWORD: "\${DB_PASSWORD}", URL: "postgres://app:\${DB_PASSWORD}@db/app" }
`,
    { files: { ".env": "DB_PASSWORD=tuliptree\n" } },
  );
  assert.deepEqual(markedIn(project.sent("group", "shop-web")), []);
});

test("TOML marks values of variables and files, also for further programs and for `vm create`", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "blixard-marks-"));
  await mkdir(join(folder.path, "secrets"));
  await writeFile(join(folder.path, "secrets", "db"), "rosebush\n");
  await writeFile(join(folder.path, "motto.txt"), "welcome\n");
  const text = `[[vm]]
name = "web"
image = "app"
command = ["serve", "\${file:secrets/db}", "\${file:motto.txt}"]
[vm.programs.worker]
command = ["work", "$\${env:KEPT}:\${env:PW}"]
environment = { LOGIN_AS = "ada \${env:TOKEN}" }
`;
  const { tables, problems } = parseFile(join(folder.path, "shop.toml"), text, { PW: "app", TOKEN: "tuliptree" });
  assert.deepEqual(problems, []);
  const values = tables[0]?.values ?? {};
  assert.deepEqual(markedIn(values), [
    "command.1 at 0: rosebush",
    "environment.worker:LOGIN_AS at 4: tuliptree",
    "worker:command.1 at 12: app",
  ]);
  const created = mergeVmDrafts({ command: ["sleep", "production"] }, vmDraftOf(values));
  assert.deepEqual(
    findMarked(created).map(({ value }) => value),
    ["tuliptree", "app"],
  );
});
