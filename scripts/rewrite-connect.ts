/**
 * Rewrites two patterns of Connect in the bundle. With each of them, V8 creates objects in its old generation for every
 * call, and these keep the whole call in memory until the next full garbage collection. `bench/api-throughput.ts`
 * measures the gain.
 *
 * Connect is compiled for JavaScript without async generators, so each call creates a dozen generator functions
 * (findings/v8-keeps-memory-of-inner-classes.sh). They become real generators at the top level of their module:
 *
 *   function f(a) {                                    function f(a) {
 *     return __asyncGenerator(this, arguments,    →      return lifted_0(a);
 *       function* () { yield __await(a); });           }
 *   }                                                  async function* lifted_0(a) { await (a); }
 *
 * A generator stays as it is unless it certainly uses nothing of the functions around it but their unchanged parameters.
 *
 * V8 expects that a function lives long if it is assigned to a property where it is written
 * (findings/v8-keeps-functions-of-properties.sh). `Object` returns the same function, and hides the pattern:
 *
 *   a.b = () => c;                                →    a.b = Object(() => c);
 */
import type { Plugin } from "rolldown";
import { type ESTree, parseSync } from "rolldown/utils";

type Node = ESTree.Node;
type FunctionNode = ESTree.Function | ESTree.ArrowFunctionExpression;

interface Edit {
  readonly start: number;
  readonly end: number;
  readonly text: string;
}

interface Generator {
  readonly call: Node;
  readonly body: Node;
  /** The outermost one comes first. */
  readonly around: readonly FunctionNode[];
}

export const CONNECT_MODULE = /\/@connectrpc\/connect\/dist\/esm\/protocol\/.*\.js$/;

export const rewrittenConnect: Plugin = {
  name: "rewritten-connect",
  transform: { filter: { id: CONNECT_MODULE }, handler: (code) => rewriteConnect(code) },
};

export function rewriteConnect(code: string): string {
  return wrapAssignedFunctions(liftGenerators(code));
}

function wrapAssignedFunctions(code: string): string {
  const edits = [...descendantsOf(parse(code))].flatMap((node): Edit[] => {
    if (node.type !== "AssignmentExpression" || node.left.type !== "MemberExpression") return [];
    const { start, end } = node.right;
    const wrapper = [
      { start, end: start, text: "Object(" },
      { start: end, end, text: ")" },
    ];
    return isFunction(node.right) ? wrapper : [];
  });
  return applyEdits(code, { start: 0, end: code.length }, edits);
}

function liftGenerators(code: string): string {
  const calls: Edit[] = [];
  const functions: string[] = [];
  for (const generator of findGenerators(parse(code), [])) {
    const parameters = findCaptured(generator)?.join(", ");
    if (parameters === undefined) continue;
    const { call, body } = generator;
    const signature = `lifted_${functions.length}(${parameters})`;
    calls.push({ start: call.start, end: call.end, text: signature });
    functions.push(`async function* ${signature} ${applyEdits(code, body, planAwaits(body))}`);
  }
  return [applyEdits(code, { start: 0, end: code.length }, calls), ...functions].join("\n");
}

function* findGenerators(node: Node, around: readonly FunctionNode[]): Iterable<Generator> {
  const [, , inner] = isCallOf(node, "__asyncGenerator") ? node.arguments : [];
  if (inner?.type === "FunctionExpression" && inner.params.length === 0 && inner.body !== null) {
    yield { call: node, body: inner.body, around };
    return;
  }
  for (const child of childrenOf(node)) yield* findGenerators(child, isFunction(node) ? [...around, node] : around);
}

/** Names that the generator needs from the functions around it. Undefined if it may need more than their values. */
function findCaptured({ body, around }: Generator): readonly string[] | undefined {
  const [outermost] = around;
  const inside = [...descendantsOf(body)];
  if (
    outermost === undefined ||
    inside.some((node) => node.type === "ThisExpression" || isCallOf(node, "__asyncGenerator"))
  ) {
    return undefined;
  }
  const used = new Set(namesIn([body]));
  const declared = around.flatMap((each) => [each, ...ownNodesOf(each)].flatMap(declaredBy));
  if (["arguments", ...namesIn(declared)].some((name) => used.has(name))) return undefined;
  const parameters = around.flatMap(({ params }) => params.map((each) => ("argument" in each ? each.argument : each)));
  if (parameters.some(({ type }) => type !== "Identifier")) return undefined;
  const captured = [...new Set(namesIn(parameters))].filter((name) => used.has(name));
  const assigned = namesIn([...descendantsOf(outermost)].flatMap(assignedBy));
  return captured.some((name) => assigned.includes(name)) ? undefined : captured;
}

/** `yield __await(x)` was `await x`, and `yield* __asyncDelegator(__asyncValues(x))` was `yield* x`. */
function planAwaits(body: Node): readonly Edit[] {
  return [...descendantsOf(body)].flatMap((node): Edit[] => {
    const argument = node.type === "YieldExpression" ? node.argument : null;
    if (argument === null) return [];
    if (isCallOf(argument, "__await")) return [{ start: node.start, end: argument.callee.end, text: "await " }];
    const [values] = isCallOf(argument, "__asyncDelegator") ? argument.arguments : [];
    if (values === undefined || !isCallOf(values, "__asyncValues")) return [];
    return [{ start: argument.start, end: values.callee.end, text: "(" }];
  });
}

function parse(code: string): Node {
  return parseSync("module.js", code).program;
}

function applyEdits(code: string, range: Pick<Edit, "start" | "end">, edits: readonly Edit[]): string {
  let result = "";
  let position = range.start;
  for (const { start, end, text } of edits.toSorted((one, other) => one.start - other.start)) {
    result += code.slice(position, start) + text;
    position = end;
  }
  return result + code.slice(position, range.end);
}

function declaredBy(node: Node): readonly Node[] {
  if (node.type === "CatchClause") return node.param === null ? [] : [node.param];
  const isDeclaration = node.type === "VariableDeclarator" || node.type === "ClassDeclaration" || isFunction(node);
  return isDeclaration && "id" in node && node.id ? [node.id] : [];
}

function assignedBy(node: Node): readonly Node[] {
  if (node.type === "UpdateExpression") return [node.argument];
  const isLoop = node.type === "ForOfStatement" || node.type === "ForInStatement";
  return node.type === "AssignmentExpression" || isLoop ? [node.left] : [];
}

function namesIn(nodes: readonly Node[]): readonly string[] {
  return nodes
    .flatMap((root) => [...descendantsOf(root)])
    .flatMap((node) => (node.type === "Identifier" ? [node.name] : []));
}

function isCallOf<Name extends string>(
  node: Node,
  name: Name,
): node is ESTree.CallExpression & { callee: { name: Name } } {
  return node.type === "CallExpression" && node.callee.type === "Identifier" && node.callee.name === name;
}

function isFunction(node: Node): node is FunctionNode {
  return ["FunctionDeclaration", "FunctionExpression", "ArrowFunctionExpression"].includes(node.type);
}

/** The node itself comes first. */
function* descendantsOf(node: Node): Iterable<Node> {
  yield node;
  for (const child of childrenOf(node)) yield* descendantsOf(child);
}

/** Its descendants, without the contents of other functions. */
function* ownNodesOf(node: Node): Iterable<Node> {
  for (const child of childrenOf(node)) {
    yield child;
    if (!isFunction(child)) yield* ownNodesOf(child);
  }
}

function childrenOf(node: Node): readonly Node[] {
  const values: readonly unknown[] = Object.values(node).flat();
  const nodes = values.filter((value): value is Node => typeof value === "object" && value !== null && "type" in value);
  return nodes.toSorted((one, other) => one.start - other.start);
}
