import assert from "node:assert/strict";
import { test } from "node:test";
import { toBinary } from "@bufbuild/protobuf";
import { VmSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import type { TraceContext } from "#base/trace-context.ts";
import type { Vm } from "#model/vm/vm.ts";
import { doneReportOf, firstVolumesOf } from "#disks/rules/vm-volumes.ts";
import { aPlacement } from "#test/support/placement-fixtures.ts";
import { aSpec, aStatus } from "#test/support/store-fixtures.ts";
import { vmToMessage } from "./vm-message.ts";

const trace: TraceContext = {
  traceId: "0af7651916cd43dd8448eb211c80319c",
  spanId: "b7ad6b7169203331",
  sampled: true,
  traceState: "vendor=1",
  baggage: "user=alice",
};

const vm: Vm = {
  intent: {
    id: "vm-1",
    project: "default",
    name: "web",
    spec: aSpec(),
    desiredState: "running",
    generation: 1,
    restartGeneration: 0,
    force: false,
    createTimeMs: 1_700_000_000_000,
    origin: trace,
    operations: [
      { operationId: "stop-1", kind: "stop", trace, timeMs: 1_700_000_001_000, caller: "user ada" },
      { operationId: "create-1", kind: "create", trace: undefined, timeMs: 1_700_000_000_000, caller: "" },
    ],
    createOperationId: "create-1",
    isImageShared: false,
    imageDigest: "",
    imageDiskBytes: 0,
    isNodeLossDefault: false,
  },
  placement: undefined,
  status: aStatus(),
};

test("a VM names the traces of its operations, and shows nobody what baggage their callers sent", () => {
  const { origin, operations } = vmToMessage(vm);
  for (const context of [origin, operations[0]?.trace]) {
    assert.equal(context?.traceId, trace.traceId);
    assert.equal(context.traceState, "vendor=1");
    assert.equal(context.baggage, "");
  }
  assert.equal(operations[1]?.operationId, "create-1");
  assert.equal(operations[1].trace, undefined);
});

test("a lost VM does not seem to be lost for as long as it has run", () => {
  assert.notEqual(vmToMessage(vm).status?.stateTime, undefined);
  assert.equal(vmToMessage({ ...vm, status: { ...vm.status, state: "lost" } }).status?.stateTime, undefined);
});

test("a VM can be sent whatever number of restarts its node reports", () => {
  const placement = aPlacement({ counts: { restarts: 1, reboots: 1 } });
  const most = 2 ** 32 - 1;
  const message = vmToMessage({ ...vm, placement, status: aStatus({ restarts: most, reboots: most }) });
  assert.equal(message.status?.restarts, most);
  assert.doesNotThrow(() => toBinary(VmSchema, message));
});

test("the problems of a VM's disks are among its warnings, unless they are about an earlier size", () => {
  const spec = aSpec({ disks: ["a", "b", "c"].map((name) => ({ name, sizeBytes: 2 ** 21, kind: "ephemeral" })) });
  const disks = firstVolumesOf(spec);
  const changes = [{}, { problem: "it is busy" }, { problem: "it was busy", sizeBytes: 2 ** 20 }];
  const volumes = disks.map((disk, index) => ({ ...doneReportOf(disk), ...changes[index] }));
  const message = vmToMessage({
    intent: { ...vm.intent, spec },
    placement: aPlacement({ volumes: disks }),
    status: aStatus({ warnings: ["no balloon"], volumes }),
  });
  assert.deepEqual(message.status?.warnings, ["no balloon", "disk b: it is busy"]);
});

test("the commands that a status suggests name the VM's project, unless that is the default one", () => {
  const status = aStatus({ message: "run `blixard vm start web`" });
  const messageIn = (project: string) =>
    vmToMessage({ ...vm, intent: { ...vm.intent, project }, status }).status?.message;
  assert.equal(messageIn("shop"), "run `blixard --project shop vm start web`");
  assert.equal(messageIn("default"), status.message);
});
