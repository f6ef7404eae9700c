/**
 * Parses TOML into a tree with the position of every key and value.
 *
 * Used for the node's configuration and for VM files. It does not know any keys; `read-section.ts` does. After a syntax
 * error, the invalid line is skipped and parsing continues, to report as many problems as possible at once.
 *
 * Unlike in TOML, a `[table]` may be repeated, so that you can paste several examples one after the other. Its keys are
 * merged, later values override earlier ones, and there is a warning. A duplicate key within one of these tables is an
 * error.
 */
import { getStaticTOMLValue, ParseError, parseTOML, type AST } from "toml-eslint-parser";
import { shorten, type Problem } from "./problem.ts";

export interface Position {
  /** Lines count from 1. */
  readonly line: number;
  /** Columns count from 1. */
  readonly column: number;
}

interface Located {
  readonly at: Position;
  /** The source text as written. */
  readonly text: string;
}

export type TomlNode = TomlScalar | TomlArray | TomlTable;
export type TomlScalar =
  | (Located & { readonly kind: "string"; readonly value: string })
  | (Located & { readonly kind: "integer" | "float"; readonly value: number })
  | (Located & { readonly kind: "boolean"; readonly value: boolean })
  | (Located & { readonly kind: "datetime" });
export interface TomlArray extends Located {
  readonly kind: "array";
  readonly items: TomlNode[];
}
export interface TomlTable extends Located {
  readonly kind: "table";
  readonly entries: Map<string, TomlEntry>;
}
export interface TomlEntry {
  readonly keyAt: Position;
  readonly node: TomlNode;
}

export interface TomlDocument {
  readonly root: TomlTable;
  readonly problems: readonly Problem[];
  /** Repeated tables. */
  readonly warnings: readonly Problem[];
  /** False if skipped lines may have changed the meaning of the rest. Then do not report problems with keys. */
  readonly structureKnown: boolean;
}

/** Limits how often a text is parsed again after syntax errors. Long texts get fewer attempts, as each takes longer. */
const MAXIMUM_PARSES = 30;
const MAXIMUM_PARSES_OF_LONG_TEXT = 5;
const LONG_TEXT_LENGTH = 64 * 1024;
const MAXIMUM_DEPTH = 16;
/** The first line that is neither empty nor a comment begins like `name: web`, `- name: web`, `---` or `{`. */
const YAML_OR_JSON = /^(?:\s|#[^\n]*\n)*(?:- *)?(?:[\w.-]+:(?=\s)|---\s|\{)/;

/** Never throws because of the text's content. `file` is the name for problems. */
export function parseTomlDocument(file: string, source: string): TomlDocument {
  const text = source.startsWith("\uFEFF") ? source.slice(1) : source;
  const reader = new DocumentReader(
    file,
    text.length > LONG_TEXT_LENGTH ? MAXIMUM_PARSES_OF_LONG_TEXT : MAXIMUM_PARSES,
  );
  if (YAML_OR_JSON.test(text)) reader.giveUp('the file is YAML or JSON, but must be TOML, such as `key = "value"`');
  else if (text.includes("\0")) reader.giveUp("the file has zero bytes, as in UTF-16, but must be saved as UTF-8");
  else reader.read(text);
  return reader;
}

/** @param text valid TOML, such as `"on"`, `4` or `{ zone = "a" }` */
export function parseTomlValue(text: string): unknown {
  return getStaticTOMLValue(parseTOML(`value = ${text}`))["value"];
}

class DocumentReader implements TomlDocument {
  readonly root: TomlTable = { kind: "table", at: { line: 1, column: 1 }, text: "", entries: new Map() };
  readonly problems: Problem[] = [];
  readonly warnings: Problem[] = [];
  structureKnown = true;
  readonly #file: string;
  #parsesLeft: number;

  constructor(file: string, maximumParses: number) {
    this.#file = file;
    this.#parsesLeft = maximumParses;
  }

  read(text: string): void {
    if (this.#parsesLeft-- <= 0) return this.giveUp("there are too many errors to continue reading");
    let program: AST.TOMLProgram;
    try {
      program = parseTOML(text, { tomlVersion: "1.1" });
    } catch (error) {
      // The parser is recursive and uses spread arguments, so extreme nesting or a huge string causes a RangeError.
      if (!(error instanceof ParseError)) return this.giveUp("a value is nested too deeply or far too long");
      return this.#recover(text.split("\n"), error);
    }
    new TreeBuilder(this.#file, text, this.problems).build(program, this.root);
  }

  /** Skips the invalid line, or continues in a repeated table. */
  #recover(lines: string[], error: ParseError): void {
    const offending = lines[error.lineNumber - 1] ?? "";
    const before = lines.slice(0, error.lineNumber - 1);
    if (isRepetition(error) && /^\s*\[(?!\[)/.test(offending)) {
      this.warnings.push({
        ...this.#problemAt(error, offending),
        message: "this table appears again; of keys that are set twice, the last counts",
      });
      this.read(before.join("\n"));
      this.read([...before.map(() => ""), ...lines.slice(error.lineNumber - 1)].join("\n"));
      return;
    }
    this.problems.push(this.#problemAt(error, offending));
    // If parsing does not advance, or a table header is invalid, further errors would be misleading.
    if (/^\s*(\[|$)|"""|'''/.test(offending) || /Unterminated (array|inline)/.test(error.message))
      this.structureKnown = false;
    if (offending.trim() !== "") this.read([...before, "", ...lines.slice(error.lineNumber)].join("\n"));
  }

  giveUp(message: string): void {
    this.problems.push({ place: { kind: "file", file: this.#file, line: 1, column: 1 }, message });
    this.structureKnown = false;
  }

  #problemAt(error: ParseError, line: string): Problem {
    const shown = visibleParts(line);
    return {
      place: { kind: "file", file: this.#file, line: error.lineNumber, column: error.column + 1 },
      message: `not TOML: ${describeSyntaxError(error, line)}`,
      ...(shown === "" ? {} : { text: `\`${shown}\`` }),
    };
  }
}

function isRepetition(error: ParseError): boolean {
  return error.message.startsWith("Defining a key multiple times");
}

function describeSyntaxError(error: ParseError, line: string): string {
  if (error.message.startsWith("Unspecified values")) return "a value is missing";
  if (isRepetition(error)) return "this key or table is already defined";
  if (/\r./.test(line))
    return "its lines end with carriage returns alone; save it with the line ends of Unix or Windows";
  if (line.startsWith("```")) return "this line is a fence of Markdown; remove it";
  const [foreign] = /^[\p{Cf}\p{Pi}\p{Pf}\u00A0\u2000-\u200A\u202F\u3000]/u.exec(line.slice(error.column)) ?? [];
  if (foreign !== undefined) {
    const code = (foreign.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0");
    return `U+${code} is a special space or quote, as in text from a web page; type a plain one`;
  }
  // `id = node-1`, `memory = 1GiB`, `bind = 127.0.0.1:7001`, `enabled = True`
  const beforeValue = /^[^="'#]+=\s*(?=[^\s"'[{#])/.exec(line)?.[0].length;
  if (beforeValue !== undefined && error.column >= beforeValue)
    return "a value needs quotes, unless it is a number, true or false";
  return error.message.charAt(0).toLowerCase() + error.message.slice(1);
}

/** A line may contain a secret after its `=`, so only the part before it is shown. */
function visibleParts(line: string): string {
  const equals = line.indexOf("=");
  if (equals >= 0) return shorten(`${line.slice(0, equals).trim()} = …`);
  return /^\s*\[?[\w."' -]*\]?\s*$/.test(line) ? shorten(line) : "";
}

class TreeBuilder {
  readonly #file: string;
  readonly #text: string;
  readonly #problems: Problem[];

  constructor(file: string, text: string, problems: Problem[]) {
    this.#file = file;
    this.#text = text;
    this.#problems = problems;
  }

  /** Adds the parsed content to `root`. */
  build(program: AST.TOMLProgram, root: TomlTable): void {
    for (const item of program.body[0].body) {
      if (item.type === "TOMLKeyValue") {
        this.#addKeyValue(root, item, 0);
        continue;
      }
      const table = this.#openTable(root, item);
      if (table === undefined) continue;
      for (const keyValue of item.body) this.#addKeyValue(table, keyValue, item.key.keys.length);
    }
  }

  /** Returns the table of a `[a.b]` or `[[a.b]]` header. */
  #openTable(root: TomlTable, header: AST.TOMLTable): TomlTable | undefined {
    const parts = header.key.keys;
    if (this.#tooDeep(parts.length, positionOf(header))) return undefined;
    let table: TomlTable | undefined = root;
    parts.forEach((part, index) => {
      if (table === undefined) return;
      const last = index === parts.length - 1;
      table = last && header.kind === "array" ? this.#appendTable(table, part) : this.#childTable(table, part);
    });
    return table;
  }

  #childTable(parent: TomlTable, part: AST.TOMLBare | AST.TOMLQuoted): TomlTable | undefined {
    const existing = parent.entries.get(nameOf(part))?.node;
    if (existing?.kind === "table") return existing;
    if (existing?.kind === "array") {
      const latest = existing.items.at(-1);
      return latest?.kind === "table" ? latest : undefined;
    }
    if (existing !== undefined) return undefined;
    const child: TomlTable = { kind: "table", at: positionOf(part), text: this.#textOf(part), entries: new Map() };
    parent.entries.set(nameOf(part), { keyAt: positionOf(part), node: child });
    return child;
  }

  #appendTable(parent: TomlTable, part: AST.TOMLBare | AST.TOMLQuoted): TomlTable | undefined {
    const existing = parent.entries.get(nameOf(part))?.node;
    const child: TomlTable = { kind: "table", at: positionOf(part), text: this.#textOf(part), entries: new Map() };
    if (existing?.kind === "array") existing.items.push(child);
    else if (existing === undefined) {
      const array: TomlArray = { kind: "array", at: positionOf(part), text: this.#textOf(part), items: [child] };
      parent.entries.set(nameOf(part), { keyAt: positionOf(part), node: array });
    } else return undefined;
    return child;
  }

  #addKeyValue(table: TomlTable, keyValue: AST.TOMLKeyValue, depth: number): void {
    const parts = keyValue.key.keys;
    if (this.#tooDeep(depth + parts.length, positionOf(keyValue))) return;
    const last = parts.at(-1);
    let target: TomlTable | undefined = table;
    for (const part of parts.slice(0, -1)) target = target === undefined ? undefined : this.#childTable(target, part);
    if (target === undefined || last === undefined) return;
    const node = this.#node(keyValue.value, depth + parts.length);
    if (node !== undefined) target.entries.set(nameOf(last), { keyAt: positionOf(parts[0] ?? last), node });
  }

  #node(content: AST.TOMLContentNode, depth: number): TomlNode | undefined {
    const located = { at: positionOf(content), text: this.#textOf(content) };
    if (this.#tooDeep(depth, located.at)) return undefined;
    switch (content.type) {
      case "TOMLArray": {
        const items = content.elements.map((element) => this.#node(element, depth + 1));
        return { ...located, kind: "array", items: items.filter((item) => item !== undefined) };
      }
      case "TOMLInlineTable": {
        const table: TomlTable = { ...located, kind: "table", entries: new Map() };
        for (const keyValue of content.body) this.#addKeyValue(table, keyValue, depth);
        return table;
      }
      case "TOMLValue":
        return scalar(content, located);
    }
  }

  #tooDeep(depth: number, at: Position): boolean {
    if (depth <= MAXIMUM_DEPTH) return false;
    const place = { kind: "file", file: this.#file, ...at } as const;
    this.#problems.push({ place, message: `nested deeper than ${MAXIMUM_DEPTH} levels` });
    return true;
  }

  #textOf(node: { readonly range: readonly [number, number] }): string {
    return this.#text.slice(node.range[0], node.range[1]);
  }
}

function scalar(content: AST.TOMLValue, located: Located): TomlScalar {
  switch (content.kind) {
    case "string":
      return { ...located, kind: "string", value: content.value };
    case "integer":
    case "float":
      return { ...located, kind: content.kind, value: content.value };
    case "boolean":
      return { ...located, kind: "boolean", value: content.value };
    default:
      return { ...located, kind: "datetime" };
  }
}

function positionOf(node: AST.TOMLNode): Position {
  return { line: node.loc.start.line, column: node.loc.start.column + 1 };
}

function nameOf(part: AST.TOMLBare | AST.TOMLQuoted): string {
  return part.type === "TOMLBare" ? part.name : part.value;
}
