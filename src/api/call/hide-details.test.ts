import assert from "node:assert/strict";
import { mock, test } from "node:test";
import {
  clone,
  create,
  type DescField,
  type DescMessage,
  type Message,
  ScalarType,
  toBinary,
} from "@bufbuild/protobuf";
import { ExportResponseSchema } from "#gen/api/blixard/v1/apply_pb.ts";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { ImageSchema } from "#gen/api/blixard/v1/image_pb.ts";
import { TemplateSchema } from "#gen/api/blixard/v1/template_pb.ts";
import { ReadLogsResponseSchema } from "#gen/api/blixard/v1/log_pb.ts";
import { type Vm, VmSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { digestOf } from "#control/secret/shown-texts.ts";
import { type Principal, userRoles } from "#model/access/principal.ts";
import type { PrivateValues } from "#store/cache/project-directory.ts";
import { methodsOfUsers } from "#test/support/every-call.ts";
import { type Audience, audienceOf } from "#wire/hidden-values.ts";
import { parseVmSpec } from "#model/vm/vm-spec.ts";
import { anImage, aSavedMachine } from "#test/support/store-fixtures.ts";
import { templateToMessage } from "#wire/image-message.ts";
import { vmSpecToReply } from "#wire/vm-spec-codec.ts";
import { hideDetails, type Reader } from "./hide-details.ts";

const NOTHING_PRIVATE: PrivateValues = { readVariables: () => [], sources: undefined };
const owner: Principal = { kind: "owner" };

function readerFor(principal: Principal, privateValuesOf: (id: string) => PrivateValues | undefined): Reader {
  return { principal, project: "shop", directory: { nodeAt: () => "node-1", privateValuesOf } };
}

/** Returns messages in which each text says who may read it. Together, they have every case of every oneof. */
function fill(schema: DescMessage, outer: Audience): readonly Message[] {
  if (schema.typeName.startsWith("google.")) return [];
  const valuesOf = (field: DescField): readonly unknown[] => {
    // The secret fields of a declaration only name secrets, and operators get them.
    const own = audienceOf(field) === "nobody" && outer === "operators" ? outer : audienceOf(field);
    const audience = outer === "nobody" || own === "viewers" ? outer : own;
    const text = field.localName === "project" ? "shop" : `for-${audience}`;
    const scalars =
      field.scalar === ScalarType.STRING ? [text] : field.scalar === ScalarType.BYTES ? [Buffer.from(text)] : [];
    const items = field.message === undefined ? scalars : fill(field.message, audience);
    if (field.fieldKind === "map") return [Object.fromEntries(items.entries())];
    return field.fieldKind === "list" ? [items] : items;
  };
  const choices = schema.members.map((member) =>
    member.kind === "field"
      ? valuesOf(member)
      : member.fields.flatMap((field) => valuesOf(field).map((value) => ({ case: field.localName, value }))),
  );
  return Array.from({ length: Math.max(1, ...choices.map(({ length }) => length)) }, (_, turn) => {
    const entries = schema.members.map(({ localName }, index) => [
      localName,
      choices[index]?.[turn] ?? choices[index]?.[0],
    ]);
    return create(schema, Object.fromEntries(entries) as Record<string, unknown>);
  });
}

function audiencesIn(schema: DescMessage, messages: readonly Message[]): ReadonlySet<string> {
  const text = messages.map((message) => Buffer.from(toBinary(schema, message)).toString("latin1")).join();
  return new Set(text.match(/(?<=for-)(?:nobody|operators|viewers)/g));
}

test("each role gets exactly its own fields, wherever they are in any answer", () => {
  // An export has references in its secret fields. The integration test looks at them.
  const schemas = new Set(methodsOfUsers.map(({ output }) => output)).difference(new Set([ExportResponseSchema]));
  for (const schema of schemas) {
    const full = fill(schema, "viewers");
    const given = audiencesIn(schema, full);
    for (const role of userRoles) {
      const principal = { kind: "user", name: "ada", role: undefined, projects: new Map([["shop", role]]) } as const;
      const shown = full.map((message) =>
        hideDetails(
          schema,
          message,
          readerFor(principal, () => NOTHING_PRIVATE),
        ),
      );
      const allowed = new Set(role === "viewer" ? ["viewers"] : ["viewers", "operators"]);
      assert.deepEqual(audiencesIn(schema, shown), given.intersection(allowed), `${schema.name} for the role ${role}`);
    }
    assert.deepEqual(audiencesIn(schema, full), given, "the cache keeps the true values");
  }
});

const vm = create(VmSchema, {
  id: "a",
  spec: {
    command: ["serve", "--requirepass", "Zq81-option", "Zq81-variable", "of-a-reference"],
    readyCommand: "mysqladmin ping -pHUNTER2",
    livePath: "/health?full=1&token=Zq81-query",
  },
  status: { message: "cannot reach postgres://app:Zq81-url@db/shop with this password again" },
});
const sources = { author: "", references: {}, plainVariables: [], after: {} };
const stored = {
  readVariables: () => ["DB_PASSWORD=Zq81-variable"],
  sources: { ...sources, hiddenTexts: [digestOf("of-a-reference")] },
};

test("the owner reads a command without its credentials, also if it is hidden twice", () => {
  const hide = (given: Vm): Vm =>
    hideDetails(
      VmSchema,
      given,
      readerFor(owner, () => stored),
    );
  assert.partialDeepStrictEqual(hide(vm), {
    spec: {
      command: ["serve", "--requirepass", "(not shown)", "(not shown)", "(not shown)"],
      readyCommand: "mysqladmin ping -p(not shown)",
      livePath: "/health?full=1&token=(not shown)",
    },
    status: { message: "cannot reach postgres://app:(not shown)@db/shop with this password again" },
  });
  assert.deepEqual(hide(vm).spec?.environment, []);
  assert.deepEqual(hide(clone(VmSchema, hide(vm))), hide(vm));
});

test("the example of a URL in a hint stays", () => {
  const detail = create(ErrorDetailSchema, { hint: "Write smtp://USER:PASSWORD@HOST:PORT or smtps://…." });
  assert.deepEqual(
    hideDetails(
      ErrorDetailSchema,
      detail,
      readerFor(owner, () => undefined),
    ),
    detail,
  );
});

test("the source of an image keeps the tag before its digest", () => {
  const image = create(ImageSchema, { source: { disk: `docker://postgres:18@sha256:${"ab".repeat(32)}` } });
  assert.deepEqual(
    hideDetails(
      ImageSchema,
      image,
      readerFor(owner, () => undefined),
    ),
    image,
  );
});

test("a template hides the password of a variable that its command repeats", () => {
  const spec = parseVmSpec({ image: "app", environment: ["DB_PASSWORD=tuliptree"], command: ["serve", "tuliptree"] });
  const template = templateToMessage(anImage(), { machine: aSavedMachine(), bootMs: 1, fromImage: false, spec }, []);
  const shown = hideDetails(
    TemplateSchema,
    template,
    readerFor(owner, () => undefined),
  );
  assert.deepEqual(shown.spec?.command, ["serve", "(not shown)"]);
});

test("the commands of a VM are searched once, however many answers have them", () => {
  const spec = parseVmSpec({ image: "app", command: ["serve"] });
  const readVariables = mock.fn(() => []);
  const reader = readerFor(owner, () => ({ readVariables, sources: undefined }));
  for (let answer = 0; answer < 3; answer++)
    hideDetails(VmSchema, create(VmSchema, { id: "a", spec: vmSpecToReply(spec) }), reader);
  assert.equal(readVariables.mock.callCount(), 1);
});

test("a member of a deleted group shows no command, because nobody knows which texts came from references", () => {
  const { spec } = hideDetails(
    VmSchema,
    vm,
    readerFor(owner, () => undefined),
  );
  assert.deepEqual(new Set([spec?.command ?? [], spec?.readyCommand].flat()), new Set(["(not shown)"]));
});

test("a project reads its logs as its guests have written them", () => {
  const principal = {
    kind: "user",
    name: "eve",
    role: undefined,
    projects: new Map([["shop", "viewer"] as const]),
  } as const;
  const entries = [{ text: "cannot reach 192.168.77.1", attributes: { "client.address": "192.168.77.1" } }];
  const page = create(ReadLogsResponseSchema, { entries });
  assert.deepEqual(
    hideDetails(
      ReadLogsResponseSchema,
      page,
      readerFor(principal, () => undefined),
    ),
    page,
  );
});
