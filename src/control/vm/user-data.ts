/**
 * Checks that cloud-init can parse YAML in user data. Otherwise, the guest would boot without the user's settings, and
 * report it only in a log that nobody can reach without them.
 */
import { isUtf8 } from "node:buffer";
import { gunzipSync } from "node:zlib";
import { isMap, isSeq, Lexer, LineCounter, parseDocument, type YAMLError } from "yaml";
import { messageOf } from "#base/errors.ts";
import { invalid } from "#model/names.ts";
import { isCompressed, markerOf, MAXIMUM_UNPACKED_USER_DATA_BYTES, parsePlainUserData } from "#model/vm/cloud-init.ts";
import { findPyYamlProblem } from "./pyyaml-rules.ts";

/** Parsing takes a few microseconds for each. Texts of any length, such as scripts, count as one. */
export const MAXIMUM_TOKENS = 5_000;

/**
 * Accepts text whose check would block the node for long; cloud-init checks it in the guest.
 * @throws BlixardError INVALID_ARGUMENT with the line
 */
export function checkUserData(given: string, field = "spec.userData"): void {
  const userData = isCompressed(given) ? parsePlainUserData(decompress(given, field), field) : given;
  const marker = markerOf(userData);
  if (marker !== "#cloud-config" && marker !== "#cloud-config-archive") return;
  if (new Lexer().lex(userData).drop(MAXIMUM_TOKENS).next().done !== true) return;
  const lineCounter = new LineCounter();
  // Like PyYAML, this uses the last of several equal keys.
  const document = parseDocument(userData, { lineCounter, uniqueKeys: false, prettyErrors: false, version: "1.1" });
  const [error] = document.errors;
  if (error !== undefined && mayBeAccepted(error, userData)) return;
  const problem =
    error === undefined
      ? findPyYamlProblem(userData, document)
      : { offset: error.pos[0], message: withoutText(error.message) };
  if (problem !== undefined) {
    const { line, col } = lineCounter.linePos(problem.offset);
    const hint = "Correct the user data. `cloud-init schema --config-file FILE` checks its content too.";
    throw invalid(field, `line ${line}, column ${col} is not valid YAML: ${problem.message}`, hint);
  }
  const { contents } = document;
  // cloud-init ignores anything else, with a warning that only appears in the guest.
  const isArchive = marker === "#cloud-config-archive";
  if (contents === null || (isArchive ? isSeq(contents) : isMap(contents))) return;
  throw invalid(
    field,
    isArchive ? "the archive is not a list" : "the user data has no settings",
    isArchive
      ? "Write each part as `- type: …` and `content: …` below `#cloud-config-archive`."
      : "Write them as `key: value` below `#cloud-config`.",
  );
}

/**
 * PyYAML, which cloud-init uses, is less strict than the standard: it accepts any indentation between brackets and
 * quotes, a comment directly after them, and a single `-` in them. Our parser cannot continue there, so cloud-init checks such a text.
 */
function mayBeAccepted({ message, pos: [offset] }: YAMLError, text: string): boolean {
  if (/^-[,\]}]/.test(text.slice(offset, offset + 2))) return true;
  const closing = /(?:Missing closing |sufficiently indented and end with a )(["'\]}])/.exec(message)?.[1];
  return closing === undefined ? message.startsWith("Comments must be separated") : text.includes(closing, offset);
}

/** Some messages repeat the text, which may be a password. */
function withoutText(message: string): string {
  if (message.includes("call stack")) return "it is nested too deeply";
  return message.replace(/(?<=\w): .*|(?<=escape sequence) .*/s, "").replaceAll(/(["'`]).*\1/g, "…");
}

function decompress(base64: string, field: string): string {
  try {
    const bytes = gunzipSync(Buffer.from(base64, "base64"), { maxOutputLength: MAXIMUM_UNPACKED_USER_DATA_BYTES });
    if (isUtf8(bytes) && !bytes.includes(0)) return bytes.toString();
  } catch (error) {
    if (!(error instanceof RangeError))
      throw invalid(field, `the user data cannot be decompressed: ${messageOf(error)}`, "Compress it again with gzip.");
    const problem = `the user data has more than ${MAXIMUM_UNPACKED_USER_DATA_BYTES / 1024} KiB when it is decompressed`;
    throw invalid(field, problem, "Let the guest download the rest.");
  }
  throw invalid(field, "the decompressed user data is not text", "Compress one file in UTF-8, not an archive.");
}
