import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { ApplyHeaderSchema, ApplySchema, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { ApplyRecordSchema } from "#gen/store/blixard/store/v1/apply_pb.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { StoredApply } from "#store/records/apply-record.ts";
import { requireRoom } from "./plan-admission.ts";

function anApply(id: string, project: string, declaredBytes = 1, set = id): StoredApply {
  return {
    ...create(ApplyRecordSchema, { digest: id, appliedFrom: set, declaredBytes }),
    apply: create(ApplySchema, { id, projects: [project], state: ApplyState.RELEASING }),
    header: create(ApplyHeaderSchema),
  };
}

function viewWith(...records: readonly StoredApply[]): StoreView {
  return { applies: new Map(records.map((value) => [value.apply.id, { value }])) } as unknown as StoreView;
}

const REFUSED = { code: "TOO_MANY_REQUESTS" };

test("a project has room for 100 applies, and a further one may still replace one of them", () => {
  const view = viewWith(...Array.from({ length: 100 }, (_, index) => anApply(`old-${index}`, "shop")));
  assert.throws(() => requireRoom(view, anApply("new", "shop")), REFUSED);
  requireRoom(view, anApply("new", "shop", 1, "old-7"));
  requireRoom(view, anApply("new", "blog"));
});

test("the declarations of a project's applies have 64 MiB together", () => {
  const view = viewWith(anApply("old", "shop", 60 * 2 ** 20));
  requireRoom(view, anApply("new", "shop", 4 * 2 ** 20));
  assert.throws(() => requireRoom(view, anApply("new", "shop", 5 * 2 ** 20)), REFUSED);
});
