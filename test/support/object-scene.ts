/** Servers that accept objects, over one store in memory. Tests vary the kind `project` to get the rules they need. */
import { randomUUID } from "node:crypto";
import type { TestContext } from "node:test";
import { createObjectAdmission } from "#control/objects/object-admission.ts";
import type { KeyValueStore } from "#store/kv/key-value-store.ts";
import { createObjectRepository } from "#store/repositories/object-repository.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { createCacheScene } from "./cache-scene.ts";

export function createObjectScene(context: Pick<TestContext, "after">) {
  const scene = createCacheScene();
  context.after(() => scene[Symbol.asyncDispose]());
  const clock = createSystemClock();
  return {
    ...scene,
    clock,
    /** @param store as this server reaches it */
    async startServer(store: KeyValueStore = scene.store) {
      const cache = await scene.openCache({ store });
      const repository = createObjectRepository(store, cache, clock);
      const ids = { newOperationId: randomUUID, newObjectId: randomUUID };
      return {
        cache,
        objects: createObjectAdmission({ ...ids, repository, cache, clock, telemetry: scene.telemetry }),
      };
    },
  };
}
