/**
 * Checks that cloud-init can parse YAML in user data. Otherwise, the guest would boot without the user's settings, and
 * report it only in a log that nobody can reach without them.
 */
import { isMap, isSeq, Lexer, LineCounter, parseDocument } from "yaml";
import { invalid } from "#model/names.ts";

/** Parsing takes a few microseconds for each. Texts of any length, such as scripts, count as one. */
const MAXIMUM_TOKENS = 5_000;

/**
 * Accepts text whose check would block the node for long; cloud-init checks it in the guest.
 * @throws BlixardError INVALID_ARGUMENT with the line
 */
export function checkUserData(userData: string, field = "spec.userData"): void {
  if (!/^#cloud-config(-archive)?\s*$/.test(userData.split("\n", 1)[0] ?? "")) return;
  if (new Lexer().lex(userData).drop(MAXIMUM_TOKENS).next().done !== true) return;
  const lineCounter = new LineCounter();
  // Like PyYAML, uses the last of several equal keys.
  const document = parseDocument(userData, { lineCounter, uniqueKeys: false, prettyErrors: false, version: "1.1" });
  const [error] = document.errors;
  if (error !== undefined) {
    const { line, col } = lineCounter.linePos(error.pos[0]);
    const hint = "Correct the user data. `cloud-init schema --config-file FILE` checks its content too.";
    throw invalid(field, `line ${line}, column ${col} is not valid YAML: ${withoutText(error.message)}`, hint);
  }
  const { contents } = document;
  // cloud-init ignores anything else, with a warning that only appears in the guest.
  const isArchive = userData.startsWith("#cloud-config-archive");
  if (contents === null || (isArchive ? isSeq(contents) : isMap(contents))) return;
  throw invalid(
    field,
    isArchive ? "the archive is not a list" : "the user data has no settings",
    isArchive
      ? "Write each part as `- type: …` and `content: …` below `#cloud-config-archive`."
      : "Write them as `key: value` below `#cloud-config`.",
  );
}

/** Some messages repeat the text, which may be a password. */
function withoutText(message: string): string {
  if (message.includes("call stack")) return "it is nested too deeply";
  return message.replace(/(?<=\w): .*|(?<=escape sequence) .*/s, "").replaceAll(/(["'`]).*\1/g, "…");
}
