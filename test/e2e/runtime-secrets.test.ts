/** The QEMU runtime alone gives secrets to real demo guests. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import type { LaunchRequest } from "#runtime/runtime.ts";
import { findTexts } from "#test/support/find-secrets.ts";
import { moveGuest } from "#test/support/move-guest.ts";
import {
  createQemuScene,
  launchRequest,
  never,
  nextEvent,
  runInGuest,
  saveTemplate,
  testImage,
} from "#test/support/qemu-scene.ts";

const password = randomUUID();

async function requestWith(path: string): Promise<LaunchRequest> {
  const readyCommand = `[ -n "$PASSWORD" ] && [ "$PASSWORD" = "$(cat ${path})" ]`;
  const request = launchRequest(await testImage(), { secrets: { PASSWORD: "a", [path]: "a" }, readyCommand });
  return { ...request, secrets: { PASSWORD: Buffer.from(password), [path]: Buffer.from(password) } };
}

test("a guest gets its secrets from the next daemon, is never saved, and has them masked on another host", async (context) => {
  const [here, there] = [await createQemuScene(), await createQemuScene()];
  context.after(() => Promise.all([here.end(), there.end()]));
  const request = await requestWith("/run/secrets/password");
  const { runtime: earlier } = await here.startRuntime();
  await earlier.launch(request, never);
  await earlier.stop();
  const { runtime } = await here.startRuntime();
  const [found] = await runtime.recover();
  assert.ok(found?.kind === "running");
  assert.equal((await nextEvent(found.machine.events[Symbol.asyncIterator]())).kind, "ready");
  await assert.rejects(runtime.suspend(request.vmId), /its secrets would be written/);
  await assert.rejects(runtime.save(request.vmId, never), /has secrets/);

  const { runtime: other } = await there.startRuntime();
  const moved = await moveGuest(other, request, found.machine);
  await found.machine.shutdown({ timeoutMs: 0, force: true });
  assert.match(await runInGuest(other, moved, 'echo "<$(cat /run/secrets/password)>"'), /<\*{36}>/);
  assert.deepEqual(await findTexts([password, btoa(password)], [here.root, there.root]), []);
});

test("a guest from a template has its secrets before its renew command runs", async (context) => {
  const scene = await createQemuScene();
  context.after(() => scene.end());
  const { runtime } = await scene.startRuntime();
  const plain = launchRequest(await testImage());
  const original = await runtime.launch(plain, never);
  await nextEvent(original.events[Symbol.asyncIterator]());
  const image = await saveTemplate(scene, runtime, original.vmId, plain);
  await original.shutdown({ timeoutMs: 0, force: true });
  const request = await requestWith("/run/key");
  const spec = { ...request.spec, readyCommand: "", renewCommand: `${request.spec.readyCommand} && echo equal >/seen` };
  const clone = await runtime.launch({ ...request, spec, image }, never);
  await nextEvent(clone.events[Symbol.asyncIterator]());
  assert.match(await runInGuest(runtime, clone, "cat /seen"), /equal/);
});

test("a guest that cannot take a secret ends with the reason", async (context) => {
  const scene = await createQemuScene();
  context.after(() => scene.end());
  const { runtime } = await scene.startRuntime();
  // It is a folder.
  const machine = await runtime.launch(await requestWith("/etc"), never);
  const event = await nextEvent(machine.events[Symbol.asyncIterator]());
  assert.ok(event.kind === "exited");
  assert.match(event.exit.detail, /could not take its secrets/);
});
