/** The key `programs`: a table for each further program, such as `[vm.programs.worker]`. Pure. */
import { map } from "#config/collection-kinds.ts";
import { optional } from "#config/schema-types.ts";
import { tableOf } from "#config/table-list-kind.ts";
import { describeField } from "#model/vm/vm-field-kinds.ts";
import { requestFieldName, vmFields } from "#model/vm/vm-fields.ts";
import { MAXIMUM_PROGRAMS, programFieldNames, programFields, type VmProgram } from "#model/vm/vm-programs.ts";
import type { VmDraft } from "../vm/vm-draft.ts";
import { envFileKey, fileKey, type FileValue, keyOfField } from "./file-keys.ts";

/** The values of the keys of one program, by the names of their fields. */
export type ProgramValues = VmDraft & { readonly envFile?: readonly string[] };

const settingKeys = programFieldNames.map((name) => ({
  name,
  key: keyOfField(requestFieldName(name), programFields[name], false),
}));
const keys = [
  ...settingKeys.map(({ key }) => key),
  keyOfField("environment", vmFields.environment, true),
  envFileKey,
  keyOfField("secrets", vmFields.secrets, false),
  keyOfField("files", vmFields.files, false),
];

const table = tableOf(
  Object.fromEntries(keys.map((key) => [key.name, optional(key.kind, key.description)])),
  "program",
);

function writeProgram(program: VmProgram): string {
  const pairs = settingKeys.flatMap(({ name, key }) => {
    const isUsual = JSON.stringify(program[name]) === JSON.stringify(programFields[name].default);
    return isUsual ? [] : `${key.name} = ${key.write(program[name] as never)}`;
  });
  return `${program.name} = {${pairs.map((pair) => ` ${pair}`).join()} }`;
}

const programsValue: FileValue = {
  kind: map(
    {
      ...table,
      fromToml(node, context): ProgramValues | undefined {
        const values = table.fromToml(node, context);
        // Only this key has another name than its field.
        return values && ({ ...values, restartPolicy: values["restart"] } as ProgramValues);
      },
    },
    { keyPattern: /^/, keyExpectation: "expected the name of a program" },
  ),
  schema: {
    type: "object",
    maxProperties: MAXIMUM_PROGRAMS,
    additionalProperties: {
      type: "object",
      properties: Object.fromEntries(keys.map(({ name, schema }) => [name, schema])),
      additionalProperties: false,
    },
  },
  write: (programs: readonly VmProgram[]) => `{ ${programs.map(writeProgram).join(", ")} }`,
};

export const programKeyNames = keys.map(({ name }) => name);
const listed = programKeyNames.map((name) => `\`${name}\``).join(", ");

export const programsKey = fileKey(
  "programs",
  programsValue,
  `${describeField(vmFields.programs)} Each has a table, such as \`[vm.programs.worker]\`, with the keys ${listed}.`,
);
