/**
 * Replaces variables in a text as Compose does. Pure. Source: the Compose specification, "Interpolation".
 *
 *   $NAME, ${NAME}     its value          ${NAME:-text}   the text if it is unset or empty
 *   $$                 a dollar sign      ${NAME:+text}   the text unless it is unset or empty
 *                                         ${NAME:?text}   an error with the text if it is unset or empty
 *
 * Without the colon, an empty value counts as a value. `${secret:NAME}` stays, because the cluster replaces it.
 */
import { usageError } from "../usage-error.ts";

export interface Variables {
  valueOf(name: string): string | undefined;
  /** It is called for a variable that is unset and has no default. The text gets nothing in its place. */
  onUnset(name: string): void;
}

const MAXIMUM_DEPTH = 32;
/** Each variable can double an earlier one, so a short file could otherwise fill the memory. */
const MAXIMUM_LENGTH = 2 ** 20;
const PIECE = /\$\$|\$\{secret:[a-z0-9-]+\}|\$([A-Za-z_]\w*)|\$\{(?:([A-Za-z_]\w*)(?:(\})|(:?)([-+?])))?|[^${}]+|[^]/y;

/** Errors leave out the text, which may be a password. @throws BlixardError USAGE */
export function interpolate(text: string, variables: Variables): string {
  let position = 0;

  function valueOf(name: string): string {
    const value = variables.valueOf(name);
    if (value === undefined) variables.onUnset(name);
    return value ?? "";
  }

  /** Reads up to the brace that ends this level. @param isUsed is false in a default that is not needed */
  function read(depth: number, isUsed: boolean): string {
    if (depth > MAXIMUM_DEPTH) usageError(`more than ${MAXIMUM_DEPTH} defaults are inside each other`, "Use fewer.");
    let result = "";
    let openBraces = 0;
    while (position < text.length) {
      PIECE.lastIndex = position;
      const [piece = "", plain, name, end, colon, operator] = PIECE.exec(text) ?? [];
      position += piece.length;
      if (piece === "}" && openBraces === 0 && depth > 0) return result;
      if (piece === "{" || piece === "}") openBraces += piece === "{" ? 1 : -1;
      const single = end === undefined ? plain : name;
      if (piece === "${") refuseBraces();
      else if (single !== undefined) result += isUsed ? valueOf(single) : "";
      else if (name === undefined) result += piece === "$$" ? "$" : piece;
      else result += choose(name, colon === ":", operator, (isChosen) => read(depth + 1, isUsed && isChosen), isUsed);
      if (result.length > MAXIMUM_LENGTH) usageError("a value grows beyond 1 MiB", "Use fewer variables in it.");
    }
    return depth === 0 ? result : refuseBraces();
  }

  function choose(
    name: string,
    needsContent: boolean,
    operator: string | undefined,
    readText: (isChosen: boolean) => string,
    isUsed: boolean,
  ): string {
    const value = variables.valueOf(name);
    const isSet = value !== undefined && !(needsContent && value === "");
    const given = readText(isSet === (operator === "+"));
    if (operator === "+") return isSet ? given : "";
    if (isSet) return value;
    if (operator === "-" || !isUsed) return given;
    return usageError(`the variable ${name} needs a value${given === "" ? "" : `: ${given}`}`, "Set it.");
  }

  return read(0, true);
}

function refuseBraces(): never {
  return usageError("`${` does not begin a variable such as ${NAME} or ${NAME:-default}", "Write `$$` for a `$`.");
}
