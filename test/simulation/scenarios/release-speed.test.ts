/** The members of a release are observed side by side, so its time hardly grows with their number. */
import assert from "node:assert/strict";
import { startWeb } from "./release-steps.ts";
import { scenario } from "./scene.ts";

for (const [count, limitMs] of [
  [3, 25_000],
  [30, 50_000],
] as const) {
  scenario(`${count} members are replaced within ${limitMs / 1000} s, and as many serve throughout`, async (scene) => {
    const web = await startWeb(scene, { count, canary: {} });
    const { scheduler } = scene.cluster;
    const startMs = scheduler.nowMs;
    await web.release("good");
    await web.expectSuccess();
    const tookMs = scheduler.nowMs - startMs;
    assert.ok(tookMs <= limitMs, `it took ${tookMs} ms`);
    assert.equal(web.fewestServing, count);
  });
}
