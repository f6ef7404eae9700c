import assert from "node:assert/strict";
import { test } from "node:test";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { applyVmChanges } from "#model/vm/vm-update.ts";
import { vmDraftOf, writeValues } from "../file/file-format.ts";
import { parseFile } from "../file/read-file.ts";
import { readMount } from "./read-mount.ts";
import type { VmDraft } from "./vm-draft.ts";
import { vmDraftFromOptions, vmSpecOptions } from "./vm-options.ts";

function ofOptions(...texts: readonly string[]): VmDraft {
  return vmDraftFromOptions({ program: vmSpecOptions["program"]?.parse(texts) }, { OWN: "mine" });
}

const partsOf = ({ programs, environment, secrets }: VmDraft): VmDraft => ({ programs, environment, secrets });

const WORKER = `worker --image jobs -e QUEUE=mail --env=OWN --secret /run/key=key --init --restart always -- bin/work 'a b' "" --fast`;
const FILE = `[[vm]]
name = "shop"
image = "shop"

[vm.programs.worker]
image = "jobs"
environment = { QUEUE = "mail", OWN = "mine" }
secrets = { "/run/key" = "key" }
init = true
restart = "always"
command = ["bin/work", "a b", "", "--fast"]
`;

test("an option and a file describe a program alike, and an export can be read again", () => {
  const draft = partsOf(ofOptions(WORKER));
  assert.partialDeepStrictEqual(draft, {
    programs: [
      {
        name: "worker",
        image: "jobs",
        init: true,
        restartPolicy: "always",
        command: ["bin/work", "a b", "", "--fast"],
      },
    ],
    environment: ["worker:QUEUE=mail", "worker:OWN=mine"],
    secrets: { "worker:/run/key": "key" },
  });
  const read = (text: string) => {
    const { tables, problems } = parseFile("shop.toml", text, {});
    return tables[0] ?? assert.fail(JSON.stringify(problems));
  };
  const { values, declaration } = read(FILE);
  assert.deepEqual(partsOf(vmDraftOf(values)), draft);
  assert.deepEqual(declaration.literalVariables, ["worker:QUEUE", "worker:OWN"]);
  const lines = [...(writeValues(declaration)?.texts ?? [])].map((pair) => pair.join(" = "));
  assert.deepEqual(partsOf(vmDraftOf(read(`[[vm]]\n${lines.join("\n")}`).values)), draft);
});

test("a mistake in a program is named", () => {
  for (const [text, message] of [
    ["worker bin/work", /must follow `--`/],
    ["worker --memory 1GiB", /has no option --memory/],
    ["worker --user", /--user needs a value/],
    ["worker -- sh -c 'echo", /quote is not closed/],
    ["Worker", /not the name of a program/],
  ] as const)
    assert.throws(() => ofOptions(text), { message });
  assert.match(
    parseFile("shop.toml", FILE.replace("init", "inti"), {}).problems[0]?.message ?? "",
    /did you mean "init"/,
  );
});

test("an order in which a program would wait for ever is refused", () => {
  const parse = (startAfter: readonly string[], ...texts: readonly string[]) =>
    parseVmSpec({ ...ofOptions(...texts), network: undefined, image: "shop", startAfter });
  assert.deepEqual(parse(["a", "b:completed"], "a --start-after b", "b", "c --start-after main").startAfter.length, 2);
  assert.throws(() => parse(["b"], "a"), { field: "spec.startAfter", message: /has no program b/ });
  assert.throws(() => parse(["a"], "a --start-after b", "b --start-after main"), /main would wait for itself/);
  assert.throws(() => parse(["a:completed"], "a --restart always"), /a never completes/);
  assert.throws(() => parse([], "a --start-after main:completed"), { field: "spec.programs[0].startAfter" });
});

test("an update keeps the other programs, and one that is removed takes its variables and secrets along", () => {
  const spec = parseVmSpec({ ...partsOf(ofOptions(WORKER)), network: undefined, image: "shop" });
  const before = { spec, imageDigest: "", isImageShared: false, imageDiskBytes: 0, isNodeLossDefault: true };
  const changes = { spec: { programs: [{ name: "cron" }], environment: ["Logging:Level=1"] }, removedLabels: [] };
  const added = applyVmChanges(before, changes);
  assert.deepEqual(
    added.programs.map(({ name }) => name),
    ["cron", "worker"],
  );
  const removed = applyVmChanges(before, { ...changes, removedPrograms: ["worker"] });
  assert.deepEqual([removed.programs.length, removed.environment, removed.secrets], [1, ["Logging:Level=1"], {}]);
});

test("a program has its own files, which leave with it", () => {
  const own = import.meta.filename;
  const draft = ofOptions(`worker --mount '${own}:/etc/jobs:ro'`);
  const text = `[[vm]]\nname = "shop"\nimage = "shop"\n[vm.programs.worker]\nfiles = "${own}:/etc/jobs:ro"`;
  const { values, declaration } = parseFile("shop.toml", text, {}).tables[0] ?? assert.fail();
  assert.deepEqual(vmDraftOf(values).files, draft.files);
  assert.deepEqual([readMount(`${own}:worker:/etc/jobs:ro`)], draft.files);
  assert.match(
    writeValues(declaration)?.texts.get("files") ?? "",
    /shop\.files\.worker\/etc\/jobs:worker:\/etc\/jobs:ro/,
  );

  const given = { ...draft, network: undefined, image: "shop" };
  assert.throws(() => parseVmSpec({ ...given, programs: [] }), { message: /a program that the VM does not have/ });
  const before = { spec: parseVmSpec(given), imageDigest: "", isImageShared: false, imageDiskBytes: 0 };
  const changes = { spec: {}, removedLabels: [], removedPrograms: ["worker"] };
  assert.deepEqual(applyVmChanges({ ...before, isNodeLossDefault: true }, changes).files, []);
});
