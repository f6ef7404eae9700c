/**
 * Tests every code block in the documents. The words after the opening fence say how:
 *
 *   toml config[=FILE]  a configuration: it loads; with FILE, the document's node uses it
 *   toml objects[=FILE] a file for `apply`: it parses, and follows the JSON Schema; with FILE, later commands find it
 *   ts program=FILE     a program that imports "blixard-client": later commands find it
 *   sh start            starts the document's own node (again); documents without it share one
 *   sh node             runs against the document's node, a real one with real guests
 *   sh cloud            the same, with a small guest as the cloud image debian-13
 *   sh network          the same, on the document's own node in a network namespace, for private networks; needs root
 *   sh admin, runner    integration/pipelines.test.ts runs it on a node, or with only a credential
 *   sh compose          cluster/compose.test.ts runs it, with the files of `yaml compose` and `yaml file=FILE`
 *   sh production       cluster/production.test.ts runs it, with the last `yaml file=FILE`
 *   sh parse            needs something that a test cannot use (a terminal, the network, an installation,
 *                       the whole suite): it is valid shell, and `commands.test.ts` knows our commands in it
 *   yaml [prometheus]   parses, and promtool accepts it
 *   yaml compose        a Compose file: it converts
 *   json                parses
 *   text                not checked
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { after, test } from "node:test";
import { parse as parseYaml } from "yaml";
import { convertCompose } from "#cli/compose/convert.ts";
import { parseFile } from "#cli/file/read-file.ts";
import { parseConfig } from "#config/config.ts";
import { hasRoot } from "#test/support/capability.ts";
import { followsFileSchema } from "#test/support/file-schema.ts";
import { RUNBOOKS_PAGE } from "#test/support/runbooks.ts";
import { findCacheDir } from "../../scripts/setup/cache-dir.mjs";
import { DocumentSession } from "./document-session.ts";
import { parseSnippets, type Snippet } from "./markdown.ts";

const repositoryDir = resolve(import.meta.dirname, "../..");
/** It needs a cluster, so `run-a-service.test.ts` follows it. */
export const SERVICE_TUTORIAL = "docs/tutorials/run-a-service.md";
export const documents = [
  "README.md",
  "CONTRIBUTING.md",
  ...globSync("docs/{tutorials,how-to,explanation}/*.md", { cwd: repositoryDir }).toSorted(),
  "docs/reference/api.md",
  "docs/reference/compose.md",
  "docs/reference/file.md",
  "docs/reference/node.md",
].filter((document) => ![SERVICE_TUTORIAL, RUNBOOKS_PAGE].includes(document) && readSnippets(document).length > 0);

/** A new user follows these first, so `npm test` runs the one, and CI the other. */
export const TOUR = "README.md";
export const FIRST_TUTORIAL = "docs/tutorials/getting-started.md";

export function readSnippets(document: string): readonly Snippet[] {
  return parseSnippets(readFileSync(join(repositoryDir, document), "utf8"));
}

export function needsNode(document: string): boolean {
  return readSnippets(document).some(({ info }) => ["sh start", "sh node", "sh cloud", "sh network"].includes(info));
}

/** Adds a test for each document. Call it at the top level of a file. */
export function testDocuments(chosen: readonly string[]): void {
  let shared: DocumentSession | undefined;
  after(() => shared?.[Symbol.asyncDispose]());

  async function openShared(): Promise<DocumentSession> {
    shared ??= await DocumentSession.open();
    await shared.ensureStarted();
    await shared.removeVms();
    return shared;
  }

  for (const document of chosen) {
    test(`every code block in ${document} works`, async (context) => {
      const snippets = readSnippets(document);
      assert.ok(snippets.length > 0, "it has snippets");
      const isIsolated = snippets.some(({ info }) => info === "sh network");
      if (isIsolated && !hasRoot(context)) return;
      const hasOwnNode = isIsolated || snippets.some(({ info }) => info === "sh start");
      await using own = hasOwnNode ? await DocumentSession.open({ isIsolated }) : undefined;
      if (isIsolated) await own?.start("bin/blixard node run\n");
      const session = own ?? (needsNode(document) ? await openShared() : undefined);
      for (const snippet of snippets) {
        try {
          await follow(snippet, session);
        } catch (error) {
          throw new Error(`${document}:${snippet.line}: \`\`\`${snippet.info}`, { cause: error });
        }
      }
      const exportsTraces = snippets.some(({ info, text }) => info.startsWith("toml config=") && text.includes("4317"));
      if (exportsTraces)
        await session?.receiver.waitFor(({ spans }) => spans.some(({ name }) => name === "guest.ready"));
    });
  }
}

export async function follow({ info, text }: Snippet, session: DocumentSession | undefined): Promise<void> {
  const [, kind = "", , file] = /^(toml config|toml objects|ts program|yaml file)(=(\S+))?$/.exec(info) ?? [
    undefined,
    info,
  ];
  switch (kind) {
    case "toml config":
      parseConfig({
        file: { path: file ?? "blixard.toml", text },
        environment: secretsIn(text),
        readSubstitute: () => "secret",
        host,
      });
      if (file !== undefined) await session?.write(file, text);
      return;
    case "toml objects":
      assert.deepEqual(parseFile(file ?? "vm.toml", text, secretsIn(text)).problems, []);
      assert.ok(followsFileSchema(text));
      if (file !== undefined) await session?.write(file, text);
      return;
    case "ts program":
      await session?.installClient();
      await session?.write(file ?? assert.fail("the program has no name"), text);
      return;
    case "sh start":
      await session?.start(text);
      return;
    case "sh node":
    case "sh network":
      await session?.run(text);
      return;
    case "sh cloud":
      await session?.importCloudImage("debian-13");
      await session?.run(text);
      return;
    case "sh admin":
    case "sh runner":
    case "sh compose":
    case "sh production":
    case "sh parse":
      checkShell(text);
      return;
    case "yaml":
    case "yaml file":
      parseYaml(text);
      return;
    case "yaml compose": {
      const request = { files: [{ path: "compose.yaml", text }], environment: {}, envFiles: [], profiles: [] } as const;
      return void convertCompose(request, { isPrinted: true, reachesLan: true });
    }
    case "yaml prometheus":
      await checkPrometheusConfig(text);
      return;
    case "json":
      JSON.parse(text);
      return;
    case "text":
      return;
    default:
      throw new TypeError(`unknown: \`\`\`${info}`);
  }
}

const host = { isRoot: true, workingDirectory: "/" };

/** Values for every `${env:NAME}` in a document. */
function secretsIn(text: string): Record<string, string> {
  return Object.fromEntries([...text.matchAll(/\$\{env:(\w+)\}/g)].map((match) => [match[1] ?? "", "secret"]));
}

const NPMS_OWN = new Set(["ci", "install", "pack"]);

function checkShell(text: string): void {
  const parsed = spawnSync("bash", ["-n"], { input: text, encoding: "utf8" });
  assert.equal(parsed.status, 0, parsed.stderr);
  const manifest = JSON.parse(readFileSync(join(repositoryDir, "package.json"), "utf8")) as {
    readonly scripts: Readonly<Record<string, string>>;
  };
  for (const [, script = ""] of text.matchAll(/\bnpm (?:run )?([a-z]+)\b/g)) {
    if (!NPMS_OWN.has(script)) assert.ok(manifest.scripts[script] !== undefined, `npm script ${script}`);
  }
}

async function checkPrometheusConfig(text: string): Promise<void> {
  const promtool = join(findCacheDir(process.env), "root", "usr", "bin", "promtool");
  const directory = await mkdtemp(join(tmpdir(), "blixard-docs-"));
  try {
    const file = join(directory, "prometheus.yml");
    await writeFile(file, text);
    const checked = spawnSync(promtool, ["check", "config", file], { encoding: "utf8" });
    assert.equal(checked.status, 0, `${checked.error?.message ?? ""}${checked.stdout}${checked.stderr}`);
  } finally {
    await rm(directory, { recursive: true });
  }
}
