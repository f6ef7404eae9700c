/** Random specs of VMs, derived from the table of fields, so new fields are included automatically. */
import fc from "fast-check";
import type { VmSpec } from "#model/vm/vm.ts";
import { type VmField, vmFieldEntries, vmFields } from "#model/vm/vm-fields.ts";
import { programFieldNames } from "#model/vm/vm-programs.ts";

const PUBLIC_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKKvQfcPD3QyNmDpTo5WX0lVrXbVvXnZmtO1Lk0vC5nT";

const text = fc.string({ maxLength: 20 });
const word = fc.string({ minLength: 1, maxLength: 20 });
const size = fc.maxSafeNat().map((value) => value + 1);
const portNumber = fc.nat({ max: 65_535 });
const port = fc.record({
  hostAddress: word,
  hostPort: portNumber,
  guestPort: portNumber,
  protocol: fc.constantFrom("tcp", "udp"),
});

/** Complete, as in messages. The values need not be valid. */
export const anyVmSpec = fc.record(
  Object.fromEntries(vmFieldEntries.map(([name, field]) => [name, valueOf(field)])),
) as fc.Arbitrary<unknown> as fc.Arbitrary<VmSpec>;

function valueOf(field: VmField): fc.Arbitrary<unknown> {
  switch (field.kind) {
    case "integer":
      return fc.integer({ min: field.minimum, max: field.maximum });
    case "size":
      return size;
    case "limit":
      return fc.constantFrom(undefined, field.minimum, field.maximum);
    case "duration":
      return fc.integer({ min: 1, max: field.maximum });
    case "text":
    case "document":
      return text;
    case "choice":
      return fc.constantFrom(...field.choices);
    case "flag":
      return field.default === undefined ? fc.constantFrom(true, false, undefined) : fc.boolean();
    case "secrets":
    case "labels":
      return fc.dictionary(word, text, { maxKeys: 3, noNullPrototype: true });
    case "keys":
    case "words":
    case "terms":
      return fc.array(text, { maxLength: 3 });
    case "files": {
      const entry = fc.record({ name: text, kind: word, mode: fc.nat(0o777), content: fc.constantFrom("", "AP8=") });
      const listed = entry.map((each) => ({ ...each, checksum: "0123abcd", sizeBytes: 5 }));
      const entries = fc.array(fc.oneof(entry, listed), { maxLength: 2 });
      const archive = fc.record({ digest: text, sizeBytes: size });
      const requiredKeys = ["path", "readOnly", "entries"] as const;
      const mount = fc.record(
        { path: text, readOnly: fc.boolean(), entries, archive },
        { requiredKeys: [...requiredKeys] },
      );
      return fc.array(mount, { maxLength: 2 });
    }
    case "disks":
      return fc.array(fc.record({ name: text, sizeBytes: size, kind: fc.constantFrom("ephemeral", "persistent") }), {
        maxLength: 3,
      });
    case "programs": {
      const settings = Object.fromEntries(programFieldNames.map((name) => [name, valueOf(vmFields[name])]));
      const program = { name: text, ...settings, imageDigest: text, isImageShared: fc.boolean() };
      return fc.array(fc.record(program, { noNullPrototype: true }), { maxLength: 2 });
    }
    case "network":
      return fc.oneof(
        fc.constant({ kind: "none" }),
        fc.record({ kind: fc.constant("user"), ports: fc.array(port, { maxLength: 3 }), egress: fc.boolean() }),
        fc.record({ kind: fc.constant("bridge"), bridge: text, macAddress: fc.option(word, { nil: undefined }) }),
      );
  }
}

/** Usually a value that nearly fits the field, and sometimes anything else. */
function mostly<T>(fitting: fc.Arbitrary<T>): fc.Arbitrary<unknown> {
  return fc.oneof({ weight: 60, arbitrary: fitting }, { weight: 1, arbitrary: fc.anything({ withBigInt: true }) });
}

function inputOf(field: VmField): fc.Arbitrary<unknown> {
  switch (field.kind) {
    case "integer": {
      const anyInteger = fc.integer({ min: 0, max: field.maximum + 2 });
      // Most numbers are invalid for a field that depends on others.
      return field.default === 0
        ? fc.oneof({ weight: 9, arbitrary: fc.constant(0) }, { weight: 1, arbitrary: anyInteger })
        : anyInteger;
    }
    case "size":
      return inputSize;
    case "limit":
      return fc.constantFrom(0, field.minimum, field.maximum, field.maximum + 1);
    case "duration":
      return fc.double({ min: field.minimum / 2, max: field.maximum + 1, noNaN: true });
    case "text":
      return fc.constantFrom("demo", "a1", "x");
    case "choice":
      return fc.constantFrom(...field.choices, "");
    case "flag":
      return fc.boolean();
    case "labels":
      return fc.dictionary(fc.stringMatching(/^[a-z._/-]{1,8}$/), fc.string({ maxLength: 8 }), { maxKeys: 3 });
    case "keys":
      return fc.array(fc.constantFrom(PUBLIC_KEY, `${PUBLIC_KEY} ada@laptop`, "ssh"), {
        maxLength: 2,
      });
    case "secrets":
      return fc.dictionary(fc.constantFrom("KEY", "/run/key"), fc.constantFrom("a", "b"), { maxKeys: 2 });
    case "document":
      return fc.constantFrom("#cloud-config\n{}", "#!/bin/sh\n", "hello");
    case "words":
      return fc.array(fc.constantFrom("A=b", "", "c"), { maxLength: 2 });
    case "terms":
      return fc.array(fc.constantFrom("zone=a", "!gpu", "a!=b"), { maxLength: 2 });
    case "files": {
      const entries = fc.constant([{ name: "", kind: "file", mode: 0o644, content: "AP8=" }]);
      return fc.array(fc.record({ path: mostly(fc.constantFrom("/etc/a", "/b/")), entries: mostly(entries) }), {
        maxLength: 1,
      });
    }
    case "disks":
      return fc.array(inputDisk, { maxLength: 3 });
    case "programs": {
      const program = { name: mostly(fc.constantFrom("worker", "cron", "main")), command: mostly(fc.constant(["a"])) };
      return fc.array(mostly(fc.record(program)), { maxLength: 2 });
    }
    case "network":
      return inputNetwork;
  }
}

const inputSize = fc.oneof(
  fc.integer({ min: 0, max: 2 ** 20 }),
  fc.integer({ min: 64, max: 50_000 }).map((count) => count * 2 ** 20),
);
const inputDisk = fc.record({
  name: mostly(fc.constantFrom("root", "data", "logs")),
  sizeBytes: mostly(inputSize),
  kind: mostly(fc.constantFrom("ephemeral", "persistent", "")),
});
const inputPort = mostly(
  fc.record(
    {
      hostAddress: mostly(fc.ipV4()),
      hostPort: mostly(fc.integer({ min: 0, max: 65_540 })),
      guestPort: mostly(fc.integer({ min: 1, max: 65_535 })),
      protocol: mostly(fc.constantFrom("tcp", "udp", "")),
    },
    { requiredKeys: [] },
  ),
);
const inputNetwork = fc.oneof(
  fc.constant({ kind: "none" }),
  fc.record({
    kind: fc.constant("user"),
    ports: mostly(fc.array(inputPort, { maxLength: 4 })),
    egress: mostly(fc.boolean()),
  }),
  fc.record({
    kind: fc.constant("bridge"),
    bridge: mostly(fc.constantFrom("br0", "virbr0")),
    macAddress: mostly(fc.constant("52:54:00:00:00:01")),
  }),
);

/**
 * Input of a request. Most of it nearly fits, and some of it is anything at all. It sets only a few fields, so that new
 * fields do not make valid input rarer.
 */
export const anyVmSpecInput = fc
  .tuple(
    fc.record(Object.fromEntries(vmFieldEntries.map(([name, field]) => [name, mostly(inputOf(field))]))),
    fc.subarray(Object.keys(vmFields), { maxLength: 6 }),
  )
  .map(([input, chosen]) =>
    Object.fromEntries(Object.entries(input).filter(([name]) => name === "image" || chosen.includes(name))),
  );
