/** What commands call by default: a variable of the shell overrides `blixard context use`. Pure. */
import { LOCAL_CONTEXT } from "./contexts.ts";

type Environment = Readonly<Record<string, string | undefined>>;

export interface Override {
  readonly variable: string;
  /** Undefined if the variable has the address of a node. */
  readonly context: string | undefined;
}

/** Undefined if commands call the current context. */
export function findOverride(environment: Environment): Override | undefined {
  const overrides: readonly Override[] = [
    { variable: "BLIXARD_CONTEXT", context: environment["BLIXARD_CONTEXT"] },
    { variable: "BLIXARD_ENDPOINT", context: undefined },
    { variable: "BLIXARD_DATA_DIR", context: LOCAL_CONTEXT },
    { variable: "BLIXARD_NODE__DATA_DIR", context: LOCAL_CONTEXT },
  ];
  return overrides.find(({ variable }) => environment[variable] !== undefined);
}

/** What commands call after the current context was changed. */
export function describeTarget(current: string, environment: Environment): string {
  const override = findOverride(environment);
  if (override === undefined || override.context === current) return `commands call ${current} from now on`;
  return `${override.variable} is set, so commands in this shell do not call ${current}. Unset it, or use --context ${current}.`;
}
