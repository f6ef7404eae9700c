/** The keys of an image that concern the user's builder: `build` and `pull_policy`. Pure. */
import { map } from "#config/collection-kinds.ts";
import { optional } from "#config/schema-types.ts";
import { tableOf } from "#config/table-list-kind.ts";
import { anyText, choiceValue, fileKey, type FileValue, flagValue, oneOrMore, textValue } from "./file-keys.ts";

type Pairs = Readonly<Record<string, string>>;

/** Paths are as the file has them. */
export interface BuildSettings {
  readonly context?: string;
  readonly dockerfile?: string;
  readonly dockerfileInline?: string;
  readonly target?: string;
  readonly args?: Pairs;
  readonly labels?: Pairs;
  readonly contexts?: Pairs;
  readonly secrets?: Pairs;
  readonly secretVariables?: Pairs;
  readonly ssh?: readonly string[];
  readonly network?: string;
  readonly noCache?: boolean;
  readonly pull?: boolean;
}

const pairsValue: Pick<FileValue, "kind" | "schema"> = {
  kind: map(textValue("a string", () => true).kind, {
    keyPattern: /^[^=,\0]+$/,
    keyExpectation: "expected a name without `=` or `,`",
  }),
  schema: { type: "object", additionalProperties: { type: "string" } },
};

const settings = Object.entries({
  ...{ context: anyText, dockerfile: anyText, dockerfile_inline: anyText, target: anyText },
  ...{ args: pairsValue, labels: pairsValue, contexts: pairsValue, secrets: pairsValue, secret_variables: pairsValue },
  ...{ ssh: oneOrMore(anyText), network: anyText, no_cache: flagValue, pull: flagValue },
});
const table = tableOf(Object.fromEntries(settings.map(([name, { kind }]) => [name, optional(kind, name)])), "build");

const buildValue: FileValue = {
  kind: {
    ...table,
    type: "string or table",
    fromToml(node, context) {
      if (node.kind !== "string") return table.fromToml(node, context);
      const folder = anyText.kind.fromToml(node, context);
      return folder === undefined ? undefined : { context: folder };
    },
  },
  schema: {
    anyOf: [
      anyText.schema,
      {
        type: "object",
        properties: Object.fromEntries(settings.map(([name, { schema }]) => [name, schema])),
        additionalProperties: false,
      },
    ],
  },
  // The cluster never gets this key, so no export has it.
  write: String,
};

export const buildKey = fileKey(
  "build",
  buildValue,
  `Folder or Git address that Docker, Podman or buildah builds, in place of \`source\`. A table has the keys ${settings.map(([name]) => `\`${name}\``).join(", ")}.`,
);

/** An earlier one pulls in more cases. */
export const pullPolicies = ["always", "newer", "missing", "never", "build"] as const;
export type PullPolicy = (typeof pullPolicies)[number];

export const pullPolicyKey = fileKey(
  "pull_policy",
  choiceValue(pullPolicies),
  "Lets a `docker://` source also come from the builder on this machine, or from `build`, [as in a Compose file](compose.md#images). Without it, the image always comes from its registry.",
);
