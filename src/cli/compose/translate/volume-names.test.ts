import assert from "node:assert/strict";
import { test } from "node:test";
import { anonymousVolumeKey, readableVolumeName } from "./names.ts";
import { nameVolumes, type StoredData, type StoredService, type VolumeWish } from "./volume-names.ts";

const FOLDER: VolumeWish = { key: "media-z58z3", wordings: ["media", "media dir"] };

function anonymous(service: string, image = "shop-redis"): VolumeWish {
  const owner = { service, image, path: "/data" };
  return { key: anonymousVolumeKey("shop", service, "/data"), wordings: [`${service} data`], owner };
}

function stored(name: string, key?: string, isOfStack = true): StoredData["volumes"][number] {
  return { name, isOfStack, labels: key === undefined ? {} : { "compose.key": key } };
}

/** Release 0.2.0 has applied it. */
function departed(name: string, image = "shop-redis"): StoredService {
  return {
    name,
    images: [image],
    exists: true,
    isInFile: false,
    mounts: [{ name: anonymous(name).key, path: "/data" }],
  };
}

function named(wishes: readonly VolumeWish[], volumes: StoredData["volumes"], services: readonly StoredService[] = []) {
  return [...nameVolumes("shop", wishes, [], { volumes, services }).values()];
}

test("a name that is too long loses a part of its prefix, and then its last words", () => {
  assert.deepEqual(
    [
      readableVolumeName("myproject", "postgres_data"),
      readableVolumeName("myproject", "elasticsearch data"),
      readableVolumeName("my-app", "orders_of_customers", "-2"),
      readableVolumeName("shop", "averyveryverylongword"),
    ],
    ["myproj-postgres-data", "mypr-elasticsearch", "my-a-orders-of-2", "shop-averyveryverylo"],
  );
});

test("a volume of release 0.2.0 keeps its name, and gets no label", () => {
  assert.partialDeepStrictEqual(named([FOLDER], [stored(FOLDER.key)]), [{ name: FOLDER.key }]);
  assert.equal(named([FOLDER], [stored(FOLDER.key)])[0]?.labels.size, 0);
});

test("a volume is found by its key, and a new one never gets the name of another", () => {
  const nameWith = (...volumes: StoredData["volumes"]) => named([FOLDER], volumes, [departed("x")])[0]?.name;
  assert.equal(nameWith(), "shop-media");
  assert.equal(nameWith(stored("shop-media")), "shop-media-dir");
  assert.equal(nameWith(stored("shop-media"), stored("shop-media-dir", "other")), "shop-media-2");
  assert.equal(nameWith(stored("shop-media-2", FOLDER.key)), "shop-media-2");
  const restored = stored("shop-media-2", FOLDER.key, false);
  assert.equal(nameWith(restored, stored("shop-media", FOLDER.key)), "shop-media");
  assert.equal(nameWith(restored), "shop-media");
  assert.equal(named([FOLDER], [restored])[0]?.name, "shop-media-2", "a new cluster has only the restored one");
});

test("a renamed service keeps its anonymous volume, and one with another image gets a new one", () => {
  const { key } = anonymous("redis");
  const after = (wish: VolumeWish, former = departed("redis")) => named([wish], [stored(key)], [former])[0];
  assert.partialDeepStrictEqual(after(anonymous("cache")), {
    name: key,
    formerServices: ["redis"],
    isAmbiguous: false,
    labels: new Map([["compose.key", anonymous("cache").key]]),
  });
  assert.equal(after(anonymous("cache", "shop-cache-build"), departed("redis", "shop-redis-build"))?.name, key);
  assert.equal(after(anonymous("cache", "shop-redis-cache"))?.name, key);
  assert.equal(after(anonymous("cache", "shop-mongo"))?.name, "shop-cache-data");
  assert.equal(after(anonymous("cache"), { ...departed("redis"), isInFile: true })?.name, "shop-cache-data");
});

test("nobody guesses between two services with the same image", () => {
  const volumes = ["a", "b"].map((name) => stored(anonymous(name).key));
  assert.equal(named([anonymous("c")], volumes, [departed("a"), departed("b")])[0]?.isAmbiguous, true);
  assert.equal(named([anonymous("c"), anonymous("d")], volumes, [departed("a")])[0]?.isAmbiguous, true);
});
