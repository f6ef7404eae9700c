/** Finds what standard YAML allows, but PyYAML refuses. cloud-init reads user data with PyYAML. Pure. */
import { type Document, isAlias, isCollection, isScalar, isSeq, type Node, type Scalar, visit } from "yaml";

export interface YamlProblem {
  readonly offset: number;
  /** It never repeats the text, which may be a password. */
  readonly message: string;
}

const NOT_PRINTABLE = /[^\P{Cc}\t\n\r\u0085]|[\uFFFE\uFFFF]/u;
const KNOWN_TAG = /^(?:!|tag:yaml\.org,2002:(?:null|bool|int|float|binary|timestamp|omap|pairs|set|str|seq|map))$/;
const DATE = /^\d{4}-\d\d-\d\d$/;

export function findPyYamlProblem(text: string, document: Document): YamlProblem | undefined {
  const control = text.search(NOT_PRINTABLE);
  if (control >= 0) return { offset: control, message: "a control character must be escaped between double quotes" };
  const anchors = new Map<string, Node>();
  const problems: YamlProblem[] = [];
  /** This is the text with spaces in place of quoted and block scalars, in which tabs are allowed. */
  let bare = "";
  visit(document, {
    Node(key, node, path) {
      const [offset = 0, end = 0] = node.range ?? [];
      const isInFlow = path.some((each) => isCollection(each) && each.flow === true);
      const isPlain = isScalar(node) && node.type === "PLAIN";
      const message = judgeNames(node, anchors) ?? (isPlain ? judgePlain(node, key === "key", isInFlow) : undefined);
      if (message !== undefined) problems.push({ offset, message });
      if (key === "key" && isCollection(node))
        problems.push({ offset, message: "a value with {{ or a key with [ needs quotes" });
      if (isScalar(node) && !isPlain) bare += text.slice(bare.length, offset) + " ".repeat(end - offset);
      if (node.anchor !== undefined) anchors.set(node.anchor, node);
    },
    Pair(_key, { key, value }) {
      if (!isScalar(key) || key.type !== "PLAIN" || key.source !== "<<") return;
      const resolve = (node: unknown): unknown => (isAlias(node) ? anchors.get(node.source) : node);
      const merged = resolve(value);
      if (merged === undefined || (isSeq(merged) ? merged.items : [merged]).every((each) => !isScalar(resolve(each))))
        return;
      problems.push({ offset: key.range?.[0] ?? 0, message: "<< can merge only mappings" });
    },
  });
  const tab = (bare + text.slice(bare.length))
    .replaceAll(/(?<!\S)#.*/g, (comment) => " ".repeat(comment.length))
    .indexOf("\t");
  return problems[0] ?? (tab < 0 ? undefined : { offset: tab, message: "a tab needs quotes, or must be a space" });
}

/** A value without quotes that begins with `*`, `&` or `!`, such as a password, names an anchor or a tag. */
function judgeNames(node: Node, anchors: ReadonlyMap<string, Node>): string | undefined {
  const isKnown = isAlias(node) ? anchors.has(node.source) : KNOWN_TAG.test(node.tag ?? "!");
  if (!isKnown) return "a value that begins with * or ! needs quotes";
  if (node.anchor === undefined) return undefined;
  if (!/^[\w-]+$/.test(node.anchor)) return "a value that begins with & needs quotes";
  return anchors.has(node.anchor) ? "an earlier anchor has the same name" : undefined;
}

function judgePlain({ source = "", tag }: Scalar, isKey: boolean, isInFlow: boolean): string | undefined {
  if (isInFlow && /.\?|^:/.test(source)) return "between brackets, a value with ? or a leading : needs quotes";
  if (tag !== undefined) return undefined;
  if (!isKey && (source === "=" || source === "<<")) return "this value needs quotes";
  const isWrongDate =
    DATE.test(source) && (source.startsWith("0000") || !new Date(source).toJSON()?.startsWith(source));
  return isWrongDate ? "a value that only looks like a date needs quotes" : undefined;
}
