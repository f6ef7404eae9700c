/** Reads and writes `after`, which is one name, a list of names, or a table of names with their conditions. Pure. */
import { map } from "#config/collection-kinds.ts";
import { choice, quote } from "#config/value-kinds.ts";
import { afterConditions, MAXIMUM_AFTER } from "#model/after.ts";
import { anyText, type FileValue, fileKey, labelsValue, oneOrMore } from "./file-keys.ts";

const conditions = afterConditions.filter((condition) => condition !== "");
const names = oneOrMore(anyText, MAXIMUM_AFTER);
const table = map(choice(...conditions), { keyPattern: /./, keyExpectation: "expected a name" });

const afterValue: FileValue = {
  schema: { anyOf: [names.schema, { type: "object", additionalProperties: { enum: conditions } }] },
  kind: {
    ...names.kind,
    type: "string, list of strings or table",
    fromToml(node, context) {
      if (node.kind === "table") return table.fromToml(node, context);
      const given = names.kind.fromToml(node, context) as readonly string[] | undefined;
      return given && Object.fromEntries(given.map((name) => [name, ""]));
    },
  },
  write: (after: Readonly<Record<string, string>>) =>
    Object.values(after).includes("")
      ? `[${Object.keys(after).toSorted().map(quote).join(", ")}]`
      : labelsValue.write(after as never),
};

export const afterKey = fileKey(
  "after",
  afterValue,
  'VMs and groups that must be ready, and jobs that must be completed, before an apply starts or changes this one: `["db", "migrate"]`. A table says `started`, `ready` or `completed` for each.',
);
