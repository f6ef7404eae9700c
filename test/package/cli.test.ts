/**
 * The package blixard-cli, installed as for macOS and Windows. Its program runs on Linux all the same: with a pretended
 * platform, without /proc, and with no other program on its PATH.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { archiveOfLayers, tarOf } from "#test/support/layer-image.ts";
import { SIMULATED_NODE, TestNode } from "#test/support/test-node.ts";
import { buildCli } from "../../scripts/package-cli.ts";
import { packFolder } from "../../scripts/package/pack-folder.ts";
import { runCommand } from "../../scripts/setup/run-command.mjs";

const directory = mkdtempSync(join(tmpdir(), "blixard-cli-test-"));
after(() => rmSync(directory, { recursive: true }));
let sources: readonly string[] = [];
const archive = await packFolder("blixard-cli", directory, async (dir) => (sources = await buildCli(dir)));

test("the package has no part of a node, and no native code", () => {
  const ofNode =
    /\/src\/(daemon|agent|control|store|runtime|guardian|network|backup)\/|\/process\/jail\/|@grpc|@aws-sdk|\.node$/;
  assert.deepEqual(
    sources.filter((source) => ofNode.test(source)),
    [],
  );
  assert.ok(sources.some((source) => source.endsWith("/commands/ui.ts")));
});

/** Resolves with a function that starts the installed command. */
async function install(platform: string, cpu: string) {
  const HOME = join(directory, `home of ${platform}`);
  const PATH = join(HOME, "bin");
  mkdirSync(PATH, { recursive: true });
  const options = ["--global", "--prefix", HOME, "--os", platform, "--cpu", cpu, "--offline", "--omit=optional"];
  await runCommand(["npm", "install", ...options, archive]);
  symlinkSync(process.execPath, join(PATH, "node"));
  const pretence = `Object.defineProperty(process,"platform",{value:"${platform}"})`;
  const variables = [
    `HOME=${HOME}`,
    `PATH=${PATH}`,
    `NODE_OPTIONS=--import=data:text/javascript,${encodeURIComponent(pretence)}`,
  ];
  const withoutProc = ["--mount", "sh", "-c", 'mount -t tmpfs none /proc && exec env -i "$@"', "sh", ...variables];
  // Without /proc, Node.js knows its own path only from its first argument.
  const command = [join(PATH, "node"), "--", join(PATH, "blixard")];
  return (line: string) => spawn("unshare", [...withoutProc, ...command, ...line.split(" ")], { cwd: directory });
}

for (const [platform, cpu] of [
  ["darwin", "arm64"],
  ["win32", "x64"],
] as const) {
  test(`as on ${platform}, it logs in, applies a file with an image, and serves the console`, async (context) => {
    if (!hasRoot(context)) return;
    const start = await install(platform, cpu);
    async function run(line: string): Promise<string> {
      const child = start(line);
      const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "exit")]);
      return `exit ${child.exitCode}\n${stdout}${stderr}`;
    }
    assert.match(await run("vm list"), /^exit [^0][^]*no cluster is chosen/);
    for (const line of ["node run", "node doctor", "node report", "guardian run", "cluster recover"])
      assert.match(await run(line), /^exit [^0][^]*this package has no node/, line);

    await using node = await TestNode.start({ toml: SIMULATED_NODE });
    const { secret } = await node.json<{ secret: string }>(["access", "create", "ada", "--role", "operator"]);
    assert.match(await run(`login ${secret}`), /^exit 0\nlogged in/);
    const layer = tarOf([{ name: "app", content: "#!/bin/sh\n", mode: 0o755 }]);
    writeFileSync(join(directory, "app.tar"), archiveOfLayers([layer], { fields: { config: { Cmd: ["/app"] } } }));
    writeFileSync(
      join(directory, "shop.toml"),
      '[[image]]\r\nname = "app"\r\nsource = "app.tar"\r\n[[vm]]\r\nname = "web"\r\nimage = "app"\r\n',
    );
    assert.match(await run("apply -f shop.toml"), /^exit 0\n[^]*\+ image app[^]*\+ vm web/);
    assert.match(await run("diff -f shop.toml"), /^exit 0\n/);

    const ui = start("ui --port 0");
    const ended = once(ui, "exit");
    try {
      const [output] = (await Promise.race([once(ui.stdout, "data"), ended])) as readonly unknown[];
      const link = /http:\S+/.exec(String(output))?.[0] ?? assert.fail("it has printed no link");
      assert.match(await (await fetch(link)).text(), /<title>Blixard<\/title>/);
    } finally {
      ui.kill("SIGTERM");
    }
    assert.deepEqual(await ended, [0, null]);
  });
}
