import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { DiskScrubSchema, VmCheckSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import {
  CertifiedKeySchema,
  NodeHistoryRecordSchema,
  NodeLifeEventRecordSchema,
} from "#gen/store/blixard/store/v1/records_pb.ts";
import type { CertifiedKey } from "#model/access/access.ts";
import type { NodeHistory, NodeLifeEvent } from "#model/cluster/node-history.ts";
import type { VmCheck } from "#model/vm/vm.ts";
import type { DiskScrub } from "#model/vm/vm-placement.ts";
import {
  type Codec,
  ifKnown,
  omitEmpty,
  oneOf,
  orElse,
  orFail,
  orUndefined,
  type PartialCodec,
} from "./field-rules.ts";
import type { MatchingSchema, WritableSchema } from "./mapping-check.ts";
import { mapModel, readPart } from "./mapping.ts";

type KeyWith<Changes> = Omit<CertifiedKey, keyof Changes> & Changes;

const keyMapping = mapModel<CertifiedKey>().to(CertifiedKeySchema);

test("times, large integers and lists of messages need no rules", () => {
  const { toWire, fromWire } = mapModel<DiskScrub>().to(DiskScrubSchema);
  const scrub = { timeMs: 1500, differences: [{ disk: "root", bytes: 2 ** 40 }] };
  const message = create(DiskScrubSchema, {
    time: { seconds: 1n, nanos: 500_000_000 },
    differences: [{ disk: "root", bytes: 2n ** 40n }],
  });
  assert.deepEqual(toWire(scrub), message);
  assert.deepEqual(fromWire(message), scrub);
  assert.deepEqual(fromWire(create(DiskScrubSchema)), { timeMs: 0, differences: [] });
});

test("an optional field tells zero from absent", () => {
  const key = { fingerprint: "", expireTimeMs: 0 };
  for (const value of [key, { ...key, generation: 0 }]) {
    assert.deepEqual(keyMapping.fromWire(keyMapping.toWire(value)), value);
  }
});

test("fractions are rounded, and properties that the message lacks are not sent", () => {
  const key = { fingerprint: "a", expireTimeMs: 1.6, generation: 2.2, secret: "b" };
  assert.deepEqual(
    keyMapping.toWire(key),
    create(CertifiedKeySchema, { fingerprint: "a", expireTimeMs: 2n, generation: 2 }),
  );
});

test("an empty field is read as the model declares it", () => {
  const empty = create(CertifiedKeySchema);
  const omitting = mapModel<KeyWith<{ fingerprint?: string }>>().to(CertifiedKeySchema, { fingerprint: omitEmpty() });
  assert.deepEqual(omitting.fromWire(empty), { expireTimeMs: 0 });
  const keeping = mapModel<KeyWith<{ fingerprint: string | undefined }>>().to(CertifiedKeySchema, {
    fingerprint: orUndefined(),
  });
  assert.deepEqual(keeping.fromWire(empty), { fingerprint: undefined, expireTimeMs: 0 });
});

test("a field can have another name in the model", () => {
  const { toWire, fromWire } = mapModel<VmCheck>().to(VmCheckSchema, { passing: { property: "isPassing" } });
  const check = fromWire(create(VmCheckSchema, { passing: true }));
  assert.equal(check.isPassing, true);
  assert.equal(toWire(check).passing, true);
});

test("an unknown word never reaches the model: it is replaced, refused or skipped", () => {
  const kinds = oneOf<NodeLifeEvent["kind"]>(["joined", "lost"]);
  const event = create(NodeLifeEventRecordSchema, { kind: "newer" });
  const lenient = mapModel<NodeLifeEvent>().to(NodeLifeEventRecordSchema, { kind: orElse(kinds, "lost") });
  assert.equal(lenient.fromWire(event).kind, "lost");
  const strict = mapModel<NodeLifeEvent>().to(NodeLifeEventRecordSchema, { kind: orFail(kinds, "kind") });
  assert.throws(() => strict.fromWire(event), /"newer" is not a known kind/);
  const history = mapModel<NodeHistory>().to(NodeHistoryRecordSchema, { events: ifKnown(strict) });
  const { events } = history.fromWire(create(NodeHistoryRecordSchema, { events: [event, { kind: "joined" }] }));
  assert.deepEqual(events, [{ kind: "joined", timeMs: 0 }]);
});

test("a response that lacks a part is an error", () => {
  assert.throws(() => readPart(keyMapping, undefined), { code: "INTERNAL" });
});

type Refused<Schema> = Schema extends { fieldsThatDiffer: `field ${infer Names}` } ? Names : never;
type RefusedOfKey<Model, Rules = object> = Refused<MatchingSchema<Model, typeof CertifiedKeySchema, Rules>>;

test("the compiler names the field in which a model differs from its message", () => {
  "added" satisfies RefusedOfKey<KeyWith<{ added?: string }>>;
  "generation" satisfies RefusedOfKey<Omit<CertifiedKey, "generation">>;
  "generation" satisfies RefusedOfKey<KeyWith<{ generation: number }>>;
  "fingerprint" satisfies RefusedOfKey<KeyWith<{ fingerprint: number }>>;
  "fingerprint" satisfies RefusedOfKey<KeyWith<{ fingerprint: string[] }>>;
  "differences" satisfies Refused<WritableSchema<{ timeMs: number }, typeof DiskScrubSchema, object>>;
  type WithoutBytes = { timeMs: number; differences: { disk: string }[] };
  "differences" satisfies Refused<MatchingSchema<WithoutBytes, typeof DiskScrubSchema, object>>;
});

test("the compiler requires a rule that knows all words of a union, and decides about unknown ones", () => {
  type WithWords = KeyWith<{ fingerprint: "a" | "b" }>;
  "fingerprint" satisfies RefusedOfKey<WithWords>;
  "fingerprint" satisfies RefusedOfKey<WithWords, { fingerprint: Codec<"a", string> }>;
  "fingerprint" satisfies RefusedOfKey<WithWords, { fingerprint: PartialCodec<"a" | "b", string> }>;
});
