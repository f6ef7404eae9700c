/** A condition on labels: `zone=a` or `zone==a`, `zone!=a`, `gpu` (exists), `!gpu` (does not exist). Pure. */

export interface LabelTerm {
  readonly key: string;
  /** Undefined: any value. */
  readonly value: string | undefined;
  readonly negated: boolean;
}

type Labels = Readonly<Record<string, string>>;

const TERM = /^(!?)([A-Za-z0-9](?:[A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?)(?:(!=|==?)(\P{Cc}{0,253}))?$/u;

/** Undefined if the text is not valid. */
export function parseLabelTerm(text: string): LabelTerm | undefined {
  const match = TERM.exec(text);
  if (match === null) return undefined;
  const [, bang = "", key = "", operator, value] = match;
  if (bang !== "" && operator !== undefined) return undefined;
  return { key, value: operator === undefined ? undefined : (value ?? ""), negated: bang !== "" || operator === "!=" };
}

export function matchesTerm({ key, value, negated }: LabelTerm, labels: Labels): boolean {
  const actual = Object.hasOwn(labels, key) ? labels[key] : undefined;
  const holds = value === undefined ? actual !== undefined : actual === value;
  return holds !== negated;
}
