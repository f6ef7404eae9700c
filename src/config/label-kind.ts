/** Labels of nodes and VMs, with the same rules as in the API. */
import { labelKeyRule, MAXIMUM_LABEL_VALUE_LENGTH } from "#model/names.ts";
import { map } from "./collection-kinds.ts";
import { orUnquoted, text } from "./value-kinds.ts";

export const labels = map(orUnquoted(text({ maximumLength: MAXIMUM_LABEL_VALUE_LENGTH, allowEmpty: true })), {
  keyPattern: labelKeyRule.pattern,
  keyExpectation: `expected a label key of ${labelKeyRule.text}`,
});
