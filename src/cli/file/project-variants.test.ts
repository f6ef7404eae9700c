import assert from "node:assert/strict";
import { test } from "node:test";
import { moveToProject } from "./move-to-project.ts";
import { parseFile } from "./read-file.ts";

const SHOP = `default_project = "shop"
set = "shop"
[[project]]
name = "shop"
[[group]]
name = "web"
project = "shop"
count = 3
environment = { MAIL = "smtp", LOG = "info" }
in.shop.labels = { pays = "yes" }
[group.in.staging]
count = 1
environment = { MAIL = "none" }
[[secret]]
name = "payment-key"
value = "\${env:PAYMENT_KEY}"
only_in = ["shop"]
`;

function read(text: string, project?: string, environment: Record<string, string> = {}) {
  const parsed = parseFile("shop.toml", text, environment, project);
  assert.deepEqual(parsed.problems, []);
  const { files, warnings } = moveToProject("shop.toml", [parsed], project, environment);
  const { tables, set } = files[0] ?? assert.fail();
  const names = tables.map(({ declaration }) => `${declaration.project}/${declaration.name}`);
  const { count, environment: variables, labels } = tables[1]?.values ?? {};
  return { names, set, warnings, web: { count, variables, labels } };
}

test("a file gives its own project what it says, with or without --project", () => {
  for (const project of [undefined, "shop"]) {
    assert.deepEqual(read(SHOP, project, { PAYMENT_KEY: "live" }), {
      names: ["shop/shop", "shop/web", "shop/payment-key"],
      set: "shop",
      warnings: [],
      web: { count: 3, variables: ["MAIL=smtp", "LOG=info"], labels: { pays: "yes" } },
    });
  }
});

test("another project gets its variant, needs no variable of production, and shares no name and no set with it", () => {
  const { set, ...staging } = read(SHOP.replaceAll("\n", "\r\n"), "staging");
  assert.deepEqual(staging, {
    names: ["staging/staging", "staging/web"],
    warnings: [],
    web: { count: 1, variables: ["MAIL=none", "LOG=info"], labels: undefined },
  });
  assert.equal(new Set(["shop", set, read(SHOP, "test").set]).size, 3);
  assert.deepEqual(read(SHOP, "stagign").warnings, ["shop.toml has settings for staging, but none for stagign"]);
});

test("nothing that is meant for staging reaches another project", () => {
  for (const other of ['[[network]]\nname = "n"\nproject = "blog"', '[[project]]\nname = "blog"'])
    assert.throws(() => read(SHOP + other, "staging"), /is for the projects shop and blog/);
  const environment = { BLIXARD_PROJECT: "staging", PAYMENT_KEY: "live" };
  assert.throws(
    () => read(SHOP, undefined, environment),
    /BLIXARD_PROJECT is staging, but shop.toml is for project shop/,
  );
  // In a folder, only one of the files may name the project.
  const files = [SHOP, '[[network]]\nname = "n"\nproject = "shop"'].map((text) => parseFile("a", text, {}, "staging"));
  assert.equal(moveToProject("shop/", files, "staging", {}).files[1]?.tables[0]?.declaration.project, "staging");
});

test("mistakes are found in every variant, with their lines", () => {
  const problemsOf = (line: string, project?: string): string =>
    parseFile("a.toml", `[[group]]\nname = "web"\nenvironment = ["A=1"]\n${line}`, {}, project)
      .problems.map(({ place, message }) => `${place.kind === "file" ? place.line : ""}: ${message}`)
      .join("\n");
  assert.match(problemsOf("in.staging.cuont = 1", "shop"), /^4: in.staging: unknown key "cuont"$/);
  assert.match(problemsOf("in.staging.cuont = 1", "staging"), /^4: unknown key in \[\[group\]\]$/);
  assert.match(problemsOf('in = "staging"', "shop"), /^4: in: expected a table/);
  assert.match(problemsOf("in.count = 1", "shop"), /^4: in: expected a table/);
  assert.match(problemsOf("only_in = []", "shop"), /^4: only_in: expected the names/);
  assert.match(problemsOf("in.shop.environment = { B = 2 }", "shop"), /^4: environment: write it as a table in both/);
  assert.match(problemsOf('only_in = "shop"'), /^4: this depends on the project/);
});
