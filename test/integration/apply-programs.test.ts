/** What `diff`, `apply` and `export` do with the further programs of a VM, a group and a job. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CONTAINER_WORKLOAD, WITH_PROGRAMS } from "#model/image/image.ts";
import { applied, createApplyScene, refused, vmTable } from "#test/support/apply-scene.ts";
import { anImage } from "#test/support/store-fixtures.ts";

const changes = { vm: /programs/, group: /image jobs of program worker has a new version/, job: /^~ job shop$/m };

for (const [kind, change] of Object.entries(changes)) {
  test(`a program of a [[${kind}]] keeps its image, follows a new version of it, and hides its passwords`, async (t) => {
    const scene = await createApplyScene(t);
    const { manifests, cache } = scene.api;
    async function addImage(name: string, digit: string): Promise<void> {
      const commandLine = `${CONTAINER_WORKLOAD} ${WITH_PROGRAMS}`;
      const image = anImage({
        name,
        commandLine,
        digest: `sha256:${digit.repeat(64)}`,
        operationId: `import-${digit}`,
      });
      await cache.waitForRevision((await manifests.create(image, { allowsNewVersion: true })).revision);
    }
    const text = `[[${kind}]]\nname = "shop"\nimage = "web"\n[${kind}.programs.worker]\nimage = "jobs"\ncommand = ["work"]
environment = { QUEUE = "mail", KEY = "\${env:KEY}" }\n`;
    scene.environment["KEY"] = "hush";
    await addImage("web", "a");
    assert.match(await refused(scene, text), /there is no image named jobs/);
    await addImage("jobs", "b");
    await applied(scene, text);
    assert.equal((await scene.diff(text)).exitCode, 0);
    assert.match((await scene.run("image", "delete", "jobs")).errors, /IMAGE_IN_USE/);

    const exported = await scene.succeed("export");
    assert.match(exported, /programs = \{ worker = \{ image = "jobs", command = \["work"\] \} \}/);
    assert.match(exported, /"worker:QUEUE=mail"/);
    assert.doesNotMatch(exported + (await scene.succeed(kind, "get", "shop", "-o", "json")), /hush/);
    assert.match(await scene.succeed(kind, "get", "shop"), /worker \(image jobs, command work\)/);

    await addImage("jobs", "c");
    const { exitCode, output } = await scene.diff(text);
    assert.equal(exitCode, 1);
    assert.match(output, change);
    await applied(scene, text);
    assert.equal((await scene.diff(text)).exitCode, 0);
  });
}

test("vm get shows the time that the program of a container image gets to end", async (t) => {
  const scene = await createApplyScene(t);
  await applied(scene, vmTable("app") + vmTable("db", 'stop_timeout = "2m"') + vmTable("system", 'image = "v1"'));
  const shown = async (name: string) => /^Stop timeout +(.*)$/m.exec(await scene.succeed("vm", "get", name))?.[1];
  assert.equal(await shown("app"), "10s for its program; the guest gets 15s (default)");
  assert.equal(await shown("db"), "2m");
  assert.equal(await shown("system"), "2m, or 10m without KVM (default)");
});
