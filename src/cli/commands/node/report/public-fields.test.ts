import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { GroupSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { SecretSchema } from "#gen/api/blixard/v1/secret_pb.ts";
import { SpanSchema } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { describeExit } from "#model/vm/vm-exit.ts";
import { planVmExit } from "#runtime/qemu/machine/exit-cause.ts";
import { publicLine, publicSpans, withoutGuestQuotes } from "./public-fields.ts";

test("secrets stay out of a report even if a server has sent them", () => {
  const olderValues = { 1: Buffer.from("hunter1") };
  const secret = create(SecretSchema, { spec: { value: "hunter2", purpose: "key" }, assigned: { olderValues } });
  assert.deepEqual(JSON.parse(publicLine(SecretSchema, secret)), {
    spec: { value: "[left out]", purpose: "key", generate: false },
    assigned: { olderValues: "[left out]", versions: [], withdrawnVersion: 0 },
  });
});

test("the settings of VMs lose their private fields at any depth, and keep the others", () => {
  const vm = { image: "app", environment: ["A=hunter2"], userData: "hunter2", command: ["hunter2"] };
  const line = publicLine(GroupSchema, create(GroupSchema, { assigned: { versions: [{ vm }] } }));
  assert.doesNotMatch(line, /hunter2/);
  assert.match(line, /"image":"app".*"command":"\[left out\]".*"entrypoint":\[\]/);
});

test("the spans of guests are left out, and those of nodes lose the texts that clients have chosen", () => {
  const text = { value: { case: "stringValue", value: "text" } } as const;
  const status = { value: { case: "intValue", value: 500n } } as const;
  const attributes = { "blixard.vm.name": text, "url.path": text, "baggage.user": text, "http.status": status };
  const spans = publicSpans([create(SpanSchema, { attributes }), create(SpanSchema, { guest: true })]);
  assert.deepEqual(
    spans.map((span) => Object.keys(span.attributes)),
    [["blixard.vm.name", "http.status"]],
  );
});

test("the line of a panic is left out of every message that quotes it", () => {
  for (const reason of ["", "boot_timeout"] as const) {
    for (const more of ["", "CPU: 0 PID: 1 Comm: swapper/0"]) {
      const channelTails = {
        qmp: '{"event":"GUEST_PANICKED"}',
        serial: `Kernel panic - not syncing: a") hunter2\n${more}`,
      };
      const exit = planVmExit({ reason, channelTails, timeMs: 0, stderrTail: "" });
      const line = JSON.stringify({ detail: exit.detail, message: describeExit(exit), restarts: 2 });
      assert.match(line, /hunter2.*hunter2/);
      assert.doesNotMatch(withoutGuestQuotes(line), /hunter2/);
      assert.partialDeepStrictEqual(JSON.parse(withoutGuestQuotes(line)), { restarts: 2 });
    }
  }
});
