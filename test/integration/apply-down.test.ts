// What `blixard compose down` deletes, through the real API. No node runs the VMs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createStackScene } from "#test/support/stack-scene.ts";

const SHOP = `services:
  web: { image: $IMAGE, ports: ["8080:80"], depends_on: [api] }
  api: { image: $IMAGE }
  cache: { image: $IMAGE }
`;

test("down deletes a service with those that depend on it, and the whole stack also without its file", async (context) => {
  const scene = await createStackScene(context);
  const file = await scene.write("shop/compose.yaml", SHOP);
  await scene.succeed("compose", "-f", file, "up", "-d");
  await scene.succeed("compose", "-f", file, "-p", "review", "up", "-d", "cache");
  const ofReview = ["group review-cache", "network review"];
  await scene.succeed("compose", "-f", file, "down", "api");
  assert.deepEqual(scene.objects(), [...ofReview, "group shop-cache", "network shop"].toSorted());
  await scene.succeed("compose", "-p", "shop", "down");
  assert.deepEqual(scene.objects(), ofReview);
});
