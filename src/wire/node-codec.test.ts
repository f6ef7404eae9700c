import assert from "node:assert/strict";
import { test } from "node:test";
import { hasLeaseEnded } from "#model/cluster/node-loss.ts";
import { aRegistration } from "#test/support/store-fixtures.ts";
import { registrationMapping } from "./node-codec.ts";

test("a registration has the three flags without which release 0.2.0 would take the node for one of 0.1.0", () => {
  const expected = { marksCertificates: true, judgesSilence: true, knowsImageLayers: true, fenced: false };
  assert.partialDeepStrictEqual(registrationMapping.toWire(aRegistration()), expected);
});

test("the lease of a lost node that release 0.1.0 has stored as fenced has ended, and that of another one has not", () => {
  const record = registrationMapping.toWire(aRegistration({ guestLease: undefined }));
  const hasEnded = (fenced: boolean): boolean =>
    hasLeaseEnded({ ...registrationMapping.fromWire({ ...record, fenced }), alive: false, removed: false });
  assert.deepEqual([hasEnded(true), hasEnded(false)], [true, false]);
});
