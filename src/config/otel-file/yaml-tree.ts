/**
 * Parses the YAML text of a declarative configuration into a tree with positions, and replaces `${…}` as the
 * specification's data model defines. It does not know any keys. Source: OpenTelemetry specification,
 * specification/configuration/data-model.md.
 */
import type { Scalar } from "yaml";
import type { Problem } from "../problem.ts";
import { parseYamlDocuments, type YamlNode, type YamlText, type YamlValue } from "../yaml-documents.ts";

export interface YamlSource extends Pick<YamlText, "place" | "text"> {
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Returns the text for `${file:PATH}`, or throws an Error with the reason. */
  readonly readSubstitute: (path: string) => string;
}

const MAXIMUM_NODES = 20_000;

type Refuse = (message: string) => void;

/** Undefined if there are problems. Never throws because of the text's content. */
export function parseYaml(source: YamlSource, problems: Problem[]): YamlNode | undefined {
  const [tree, second] = parseYamlDocuments(
    { ...source, maximumNodes: MAXIMUM_NODES, readScalar: (scalar, refuse) => readScalar(source, scalar, refuse) },
    problems,
  );
  if (second !== undefined)
    problems.push({ place: source.place(second.at), message: "not YAML: expected one document" });
  return problems.length === 0 ? (tree ?? { at: { line: 1, column: 1 }, kind: "null" }) : undefined;
}

function readScalar(source: YamlSource, { value, type }: Scalar, refuse: Refuse): YamlValue {
  if (typeof value === "string") {
    if (!value.includes("$")) return { kind: "string", value };
    // The result of `$$` is not part of any reference.
    const text = value
      .split("$$")
      .map((piece) => piece.replaceAll(REFERENCE, (_, content: string) => resolve(source, content, refuse)))
      .join("$");
    return type === "PLAIN" ? plainValue(text) : { kind: "string", value: text };
  }
  if (typeof value === "boolean") return { kind: "boolean", value };
  if (typeof value === "number") return { kind: Number.isInteger(value) ? "integer" : "float", value };
  return { kind: "null" };
}

function resolve(source: YamlSource, content: string, refuse: Refuse): string {
  const file = /^file:(.+)$/s.exec(content)?.[1];
  if (file !== undefined) {
    try {
      return source.readSubstitute(file);
    } catch (error) {
      refuse(`a file of a substitution cannot be read: ${error instanceof Error ? error.message : ""}`);
      return "";
    }
  }
  const [, name, fallback = ""] = VARIABLE.exec(content) ?? [];
  if (name !== undefined) return source.environment[name] || fallback;
  refuse("expected ${NAME}, ${NAME:-default} or ${file:PATH}; $$ stands for a dollar");
  return "";
}

const REFERENCE = /\$\{([^}]+)\}/g;
const VARIABLE = /^(?:env:)?([A-Za-z_][A-Za-z0-9_]*)(?::-([^\n]*))?$/;

/** Type of a plain scalar in YAML 1.2's core schema. */
export function plainValue(text: string): YamlValue {
  if (/^(~|null|Null|NULL)?$/.test(text)) return { kind: "null" };
  if (/^(true|True|TRUE)$/.test(text)) return { kind: "boolean", value: true };
  if (/^(false|False|FALSE)$/.test(text)) return { kind: "boolean", value: false };
  if (/^([-+]?\d+|0o[0-7]+|0x[0-9a-fA-F]+)$/.test(text)) return { kind: "integer", value: Number(text) };
  if (/^[-+]?(\.\d+|\d+(\.\d*)?)([eE][-+]?\d+)?$/.test(text)) return { kind: "float", value: Number(text) };
  return { kind: "string", value: text };
}
