/**
 * Records are written as they were read, whatever they contain: random messages with all fields of their types, and
 * fields of a newer version in each part. So a new field that a codec forgets fails here.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  create,
  type DescField,
  type DescMessage,
  fromBinary,
  type Message,
  type MessageShape,
  ScalarType,
  toBinary,
} from "@bufbuild/protobuf";
import { durationFromMs, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { VmSpecSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { nodeLifeEventKinds, nodePolicyChanges } from "#model/cluster/node-history.ts";
import { memberEventKinds } from "#model/group/serving-history.ts";
import { placementRefusalReasons, vmMoveReasons } from "#model/vm/vm-placement.ts";
import { vmExitCauses } from "#model/vm/vm-exit.ts";
import { vmOperationKinds } from "#model/vm/vm.ts";
import { withoutSecrets } from "#model/vm/vm-spec.ts";
import { replacementSteps } from "#model/access/authority.ts";
import { allRights } from "#model/access/principal.ts";
import { anyVmSpec } from "#test/support/vm-spec-arbitrary.ts";
import { carryUnknown } from "#wire/unknown-fields.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { createSharingDecoder } from "../cache/shared-values.ts";
import {
  accessTokenCodec,
  assignmentCodec,
  authoritiesCodec,
  clusterCodec,
  imageCodec,
  imageDeletionCodec,
  imageUserCodec,
  judgementCodec,
  leaseHolderCodec,
  measuredTimeCodec,
  memberReportCodec,
  nodeCodec,
  nodeHistoryCodec,
  servingHistoryCodec,
  nodeKeysCodec,
  nodePolicyCodec,
  operationCodec,
  placementCodec,
  serverPartCodec,
  traceRuleCodec,
  userCodec,
  vmAnswerCodec,
  vmIntentCodec,
  vmNameCodec,
  vmStatusCodec,
} from "./codecs.ts";
import type { RecordCodec } from "./record-codec.ts";
import fc from "fast-check";
import * as schemas from "#gen/store/blixard/store/v1/records_pb.ts";
import { driveFaultKinds } from "#model/cluster/drive-fault.ts";
import { diskSetStates } from "#disks/rules/disk-set.ts";
import { nodeVerdicts } from "#model/cluster/node-verdict.ts";
import { livenessStates } from "#model/liveness/liveness.ts";
import { diskVolumeStates } from "#model/vm/vm-disk.ts";
import { programRestartStates } from "#model/program-restart.ts";

const word = fc.string({ minLength: 1, maxLength: 20 });
const role = fc.constantFrom(CallerRole.VIEWER, CallerRole.OPERATOR, CallerRole.ADMIN);
const specMessage = anyVmSpec.map((spec) => addUnknown(vmSpecToMessage(spec)));
const encodedSpec = specMessage.map((message) => toBinary(VmSpecSchema, message));

/** Fields that accept only some values, by their names, with or without the message. */
const limited: Readonly<Record<string, fc.Arbitrary<unknown>>> = {
  accelerator: fc.constantFrom("kvm", "tcg"),
  change: fc.constantFrom(...nodePolicyChanges),
  driver: fc.constantFrom("qemu", "simulated"),
  host_address: word,
  machine_type: fc.constantFrom("q35", "microvm"),
  on_node_loss: fc.constantFrom("restart", "hold"),
  operation_kind: fc.constantFrom(...vmOperationKinds),
  project: word,
  rights: fc.subarray([...allRights]),
  protocol: fc.constantFrom("tcp", "udp"),
  scheme: fc.constantFrom("http", "https"),
  trace_id: word,
  "AccessTokenRecord.role": role,
  "AssignmentRecord.role": fc.constantFrom("primary", "copy", "receiver", "former"),
  "DiskCopyRecord.state": fc.constantFrom("copying", "complete", "ended"),
  "ProgramRestart.state": fc.constantFrom(...programRestartStates),
  "DiskSet.state": fc.constantFrom(...diskSetStates),
  "DiskSetReportRecord.state": fc.constantFrom("active", "idle", "missing"),
  "DiskVolumeRecord.state": fc.constantFrom(...diskVolumeStates),
  "DriveFault.kind": fc.constantFrom(...driveFaultKinds),
  "EffectiveSpecRecord.spec": encodedSpec,
  "FormerNetworkRecord.network": specMessage.map(({ network }) => network),
  "JudgementRecord.verdict": fc.constantFrom(...nodeVerdicts),
  "MigrationRecord.reason": fc.constantFrom(...vmMoveReasons),
  "NodeRecord.fenced": fc.constant(false),
  "NodeRecord.judges_silence": fc.constant(true),
  "NodeRecord.knows_image_layers": fc.constant(true),
  "NodeRecord.marks_certificates": fc.constant(true),
  "NodeLifeEventRecord.kind": fc.constantFrom(...nodeLifeEventKinds),
  "MemberEventRecord.kind": fc.constantFrom(...memberEventKinds),
  "PlacementRefusal.reason": fc.constantFrom(...placementRefusalReasons),
  "ReplacementRecord.step": fc.constantFrom(...replacementSteps),
  "UserRecord.projects": fc.dictionary(word, role, { maxKeys: 3 }),
  "UserRecord.role": role,
  "VmExit.cause": fc.constantFrom(...vmExitCauses),
  "CompletionRecord.cause": fc.constantFrom(...vmExitCauses),
  "VmRecord.suspension": fc.constantFrom("", "requested", "earlier"),
  "VmMove.reason": fc.constantFrom(...vmMoveReasons),
  "VmOperation.kind": fc.constantFrom(...vmOperationKinds),
  "VmRecord.spec": encodedSpec,
  "VmSettingsRecord.spec": encodedSpec,
  "VolumeDiskRecord.kind": fc.constant("persistent"),
  "VmLiveness.state": fc.constantFrom(...livenessStates),
  "VmReleaseRecord.state": fc.constantFrom("waiting", "proving", "undone", "failed"),
  "VolumeReportRecord.state": fc.constantFrom(...diskVolumeStates),
};

function anyMessage<D extends DescMessage>(schema: D): fc.Arbitrary<MessageShape<D>> {
  if (schema.name === "Timestamp") return fc.nat({ max: 4e12 }).map(timestampFromMs) as fc.Arbitrary<never>;
  if (schema.name === "Duration") return fc.nat({ max: 1e6 }).map(durationFromMs) as fc.Arbitrary<never>;
  if (schema.name === "VmSpec") return specMessage as fc.Arbitrary<never>;
  const fields = schema.fields.map((field) => [field.localName, anyValue(field)] as const);
  return fc.record(Object.fromEntries(fields)).map((values) => create(schema, values as never));
}

function anyValue(field: DescField): fc.Arbitrary<unknown> {
  const known = limited[`${field.parent.name}.${field.name}`] ?? limited[field.name];
  if (known !== undefined) return known;
  switch (field.fieldKind) {
    case "message":
      return anyMessage(field.message);
    case "enum":
      return fc.constantFrom(...field.enum.values.slice(1).map(({ number }) => number));
    case "map":
      return fc.dictionary(word, anyScalar(field.scalar), { maxKeys: 3 });
    case "list":
      return fc.array(field.listKind === "message" ? anyMessage(field.message) : anyScalar(field.scalar), {
        maxLength: 2,
      });
    case "scalar":
      return anyScalar(field.scalar);
  }
}

function anyScalar(type: ScalarType | undefined): fc.Arbitrary<unknown> {
  switch (type) {
    case ScalarType.BYTES:
      return fc.uint8Array({ maxLength: 40 });
    case ScalarType.BOOL:
      return fc.boolean();
    case ScalarType.INT64:
    case ScalarType.UINT64:
      return fc.maxSafeNat().map(BigInt);
    case ScalarType.STRING:
      return fc.string({ maxLength: 20 });
    default:
      return fc.nat({ max: 2 ** 31 - 1 });
  }
}

const unknownField = { no: 900, wireType: 0, data: Uint8Array.of(42) };

/** Adds a field of a newer version to the message and to each message in it. */
function addUnknown<T>(value: T): T {
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return value;
  Object.values(value).forEach(addUnknown);
  const { $typeName = "google." } = value as Partial<Message>;
  return $typeName.startsWith("google.") ? value : Object.assign(value, { $unknown: [unknownField] });
}

function entryOf(value: Uint8Array): Parameters<RecordCodec<object>["decode"]>[0] {
  return { key: "/blixard/v1/x", value, createRevision: 1n, modRevision: 7n, leaseId: undefined };
}

function testRecord<D extends DescMessage, T extends object>(schema: D, codec: RecordCodec<T>): void {
  test(`${schema.name} is written as it was read`, () => {
    fc.assert(
      fc.property(anyMessage(schema), (message) => {
        const bytes = toBinary(schema, addUnknown(message));
        const { value } = codec.decode(entryOf(bytes));
        assert.deepEqual(fromBinary(schema, codec.encode(value)), fromBinary(schema, bytes));
        // Without its optional parts.
        const parts = schema.fields.filter(({ fieldKind }) => fieldKind === "message");
        Object.assign(message, Object.fromEntries(parts.map(({ localName }) => [localName, undefined])));
        const bare = codec.decode(entryOf(toBinary(schema, message)));
        assert.deepEqual(codec.decode(entryOf(codec.encode(bare.value))), bare);
      }),
    );
  });
}

testRecord(schemas.AccessTokenRecordSchema, accessTokenCodec);
testRecord(schemas.AssignmentRecordSchema, assignmentCodec);
testRecord(schemas.AuthoritiesRecordSchema, authoritiesCodec);
testRecord(schemas.ClusterRecordSchema, clusterCodec);
testRecord(schemas.ImageDeletionRecordSchema, imageDeletionCodec);
testRecord(schemas.ImageRecordSchema, imageCodec);
testRecord(schemas.ImageUserRecordSchema, imageUserCodec);
testRecord(schemas.JudgementRecordSchema, judgementCodec);
testRecord(schemas.LivenessRecordSchema, leaseHolderCodec);
testRecord(schemas.MeasuredTimeRecordSchema, measuredTimeCodec);
testRecord(schemas.MemberReportRecordSchema, memberReportCodec);
testRecord(schemas.NodeHistoryRecordSchema, nodeHistoryCodec);
testRecord(schemas.ServingHistoryRecordSchema, servingHistoryCodec);
testRecord(schemas.NodeKeysRecordSchema, nodeKeysCodec);
testRecord(schemas.NodePolicyRecordSchema, nodePolicyCodec);
testRecord(schemas.NodeRecordSchema, nodeCodec);
testRecord(schemas.OperationRecordSchema, operationCodec);
testRecord(schemas.PlacementRecordSchema, placementCodec);
testRecord(schemas.ServerPartRecordSchema, serverPartCodec);
testRecord(schemas.TraceRuleRecordSchema, traceRuleCodec);
testRecord(schemas.UserRecordSchema, userCodec);
testRecord(schemas.VmNameRecordSchema, vmNameCodec);
testRecord(schemas.VmRecordSchema, vmIntentCodec);
testRecord(schemas.VmStatusRecordSchema, vmStatusCodec);

/** Values as a codec reads them. */
function anyRecord<D extends DescMessage, T extends object>(schema: D, codec: RecordCodec<T>): fc.Arbitrary<T> {
  return anyMessage(schema).map((message) => codec.decode(entryOf(toBinary(schema, message))).value);
}

const anyIntent = anyRecord(schemas.VmRecordSchema, vmIntentCodec);
const anyAssignment = anyRecord(schemas.AssignmentRecordSchema, assignmentCodec);

test("the stored answer about a VM is read without changes, except for its secrets", () => {
  const answers = fc.record({
    intent: anyIntent,
    placement: fc.option(anyRecord(schemas.PlacementRecordSchema, placementCodec), { nil: undefined }),
    status: anyRecord(schemas.VmStatusRecordSchema, vmStatusCodec),
  });
  fc.assert(
    fc.property(answers, (answer) => {
      const { value } = vmAnswerCodec.decode(entryOf(vmAnswerCodec.encode(answer)));
      const intent = { ...answer.intent, spec: withoutSecrets(answer.intent.spec) };
      if (intent.pending) intent.pending = { ...intent.pending, spec: withoutSecrets(intent.pending.spec) };
      const { release } = intent;
      if (release?.earlier)
        intent.release = { ...release, earlier: { ...release.earlier, spec: withoutSecrets(release.earlier.spec) } };
      assert.deepEqual(value, { ...answer, intent });
    }),
  );
});

test("invalid bytes are an error of the store that contains the key, never another exception", () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
      for (const codec of [vmIntentCodec, placementCodec, assignmentCodec, vmStatusCodec, nodeCodec, imageCodec]) {
        try {
          codec.decode(entryOf(bytes));
        } catch (error) {
          assert.ok(error instanceof BlixardError && error.code === "STORE_CORRUPT", String(error));
          assert.match(error.message, /\/blixard\/v1\/x/);
        }
      }
    }),
    { numRuns: 500 },
  );
});

test("a record that is edited or created again keeps fields of newer versions", () => {
  fc.assert(
    fc.property(anyMessage(schemas.VmRecordSchema), anyIntent, (message, next) => {
      const { value } = vmIntentCodec.decode(entryOf(toBinary(schemas.VmRecordSchema, addUnknown(message))));
      for (const written of [{ ...value, generation: 77 }, carryUnknown(value, next)]) {
        const { $unknown } = fromBinary(schemas.VmRecordSchema, vmIntentCodec.encode(written));
        assert.deepEqual($unknown, [unknownField]);
      }
    }),
  );
});

test("VMs with the same spec share one value, and others keep their own", () => {
  fc.assert(
    fc.property(anyIntent, fc.array(anyAssignment, { minLength: 1, maxLength: 5 }), (intent, others) => {
      const decode = createSharingDecoder();
      const stored = entryOf(vmIntentCodec.encode(intent));
      assert.deepEqual(decode(vmIntentCodec, stored), vmIntentCodec.decode(stored));
      const { spec } = intent;
      const shared = decode(vmIntentCodec, stored).value.spec;
      for (const other of others) {
        const entry = entryOf(assignmentCodec.encode(other));
        assert.deepEqual(decode(assignmentCodec, entry), assignmentCodec.decode(entry));
        const alike = decode(assignmentCodec, entryOf(assignmentCodec.encode({ ...other, spec })));
        assert.deepEqual(alike.value.spec, shared);
        if (toBinary(VmSpecSchema, vmSpecToMessage(spec)).length <= 2048) assert.equal(alike.value.spec, shared);
      }
    }),
  );
});
