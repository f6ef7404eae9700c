import assert from "node:assert/strict";
import { test } from "node:test";
import { FEATURE_LEVEL } from "#model/cluster/rolling-upgrade.ts";
import { parseVmSpecValues } from "#model/vm/vm-spec.ts";
import { requireMountOptions } from "./mount-options.ts";

test("no program gets a read-only volume or a subpath while a node would ignore that", () => {
  const specOf = (mount: string) =>
    parseVmSpecValues({ image: "app", volumes: ["a:/a"], programs: [{ name: "web", volumes: [mount] }] });
  const clusterWith = (other: object) => ({
    nodes: () => [
      { id: "new", featureLevel: FEATURE_LEVEL },
      { id: "old", ...other },
    ],
  });
  for (const mount of ["a:/x:ro", "a:/x:subpath=p"]) {
    assert.throws(
      () => requireMountOptions(clusterWith({}), specOf("a:/x"), specOf(mount)),
      /node old has an earlier release/,
    );
    requireMountOptions(clusterWith({ removed: true }), undefined, specOf(mount));
  }
  requireMountOptions(clusterWith({}), undefined, specOf("a:/x"));
});
