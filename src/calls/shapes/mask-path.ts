/**
 * A span keeps the path `/orders/4711/invoice`, and its call is counted under `/orders/{id}/invoice`. Neither has the
 * query, or a segment that looks like a token.
 */
import { namesCredential } from "#model/secret/credential-names.ts";
import { HIDDEN_CREDENTIAL } from "#model/secret/credentials.ts";
import type { CallShape } from "../call.ts";
import { looksGenerated } from "./mask-names.ts";
import { namedShape, type ShapeCache } from "./shape-cache.ts";

/** The rest of a longer target is not read. */
export const LONGEST_TARGET_BYTES = 512;
const MOST_FOLDED_SEGMENTS = 8;

/** The conventions of OpenTelemetry know these. Any other method is `_OTHER`. */
const METHODS: ReadonlySet<string> = new Set("GET POST PUT DELETE HEAD PATCH OPTIONS CONNECT TRACE QUERY".split(" "));
/** People recognize a request by the number of an order, or by a date. A longer number can be a token. */
const NUMBER_OR_DATE = /^(?:\d{1,7}|(?:19|20)\d\d-[01]\d-[0-3]\d)$/;
/** `v2`, `oauth2` and `i18n` are words too. */
const WORDS = /^(?:v\d+[a-z]*\d?|\D*|[a-z]{1,12}\d[a-z]{0,12}|2fa|[a-z]\d\d[a-z])$/i;
const STATIC_FILE = /\.(?:avif|css|eot|gif|ico|jpe?g|m?js|map|mp[34]|otf|pdf|png|svg|ttf|web[mp]|woff2?|zip)$/i;

/** Programs have few names in their paths, and judging one takes microseconds. So those that have passed are remembered. */
const passedWords = new Set<string>();
const MOST_PASSED_WORDS = 2_048;

/**
 * Returns undefined if the target has no path.
 * @param target is that of a request. If it has the full `LONGEST_TARGET_BYTES`, it counts as cut
 */
export function maskPath(target: string): string | undefined {
  const end = target.search(/[?#]/);
  const isCut = end === -1 && target.length >= LONGEST_TARGET_BYTES;
  const whole = end === -1 ? target : target.slice(0, end);
  // A request to a proxy has a whole URL, perhaps with a password.
  const path = whole.startsWith("/") ? whole : whole.replace(/^https?:\/\/[^/]*\/?/i, "/");
  if (!path.startsWith("/")) return undefined;
  const segments = path.split("/").map(maskSegment);
  if (isCut) segments[segments.length - 1] = HIDDEN_CREDENTIAL;
  return segments.join("/").slice(0, LONGEST_TARGET_BYTES);
}

/** The names of built assets have a hash, and their extension still says what they are. */
function maskSegment(segment: string, index: number, segments: readonly string[]): string {
  return isToken(segment, segments[index - 1] ?? "")
    ? HIDDEN_CREDENTIAL + (STATIC_FILE.exec(segment)?.[0] ?? "")
    : segment;
}

function isToken(segment: string, previous: string): boolean {
  if (passedWords.has(segment)) return false;
  const isWords = WORDS.test(segment);
  // `/token/refresh` has a word where `/token/abc123` has a credential.
  if (!isWords && (namesCredential(previous) || namesCredential(segment))) return true;
  if (NUMBER_OR_DATE.test(segment)) return false;
  // This also hides addresses of mail, parameters such as `;jsessionid=`, and escaped text.
  if (!/^[\w.~:,-]*$/.test(segment) || looksGenerated(segment, "strict")) return true;
  if (passedWords.size >= MOST_PASSED_WORDS) passedWords.clear();
  if (isWords) passedWords.add(segment);
  return false;
}

/** @param path is a result of `maskPath` */
export function foldPath(path: string): string {
  const segments = path.split("/");
  const kept = segments.slice(0, MOST_FOLDED_SEGMENTS + 1).map(foldSegment);
  return (kept.length < segments.length ? [...kept, "*"] : kept).join("/");
}

function foldSegment(segment: string): string {
  const extension = STATIC_FILE.exec(segment)?.[0];
  if (extension !== undefined) return `*${extension.toLowerCase()}`;
  if (segment === HIDDEN_CREDENTIAL || !WORDS.test(segment)) return "{id}";
  return segment.split("-").length > 3 ? "{slug}" : segment;
}

export function requestShape(
  shapes: ShapeCache,
  protocol: "http" | "fastcgi",
  method: string,
  path: string | undefined,
): CallShape {
  const operation = METHODS.has(method) ? method : "_OTHER";
  // Paths that differ only in their numbers share an entry.
  const key = `${protocol} ${operation} ${path?.replaceAll(/\/\d+(?![^/])/g, "/0") ?? ""}`;
  const known = shapes.find(key);
  if (known !== undefined) return known;
  const target = path === undefined ? undefined : foldPath(path);
  const text = `${operation === "_OTHER" ? "HTTP" : operation} ${target ?? ""}`.trimEnd();
  return shapes.add(key, { protocol, operation, text, summary: text, target });
}

/** @param target is `/package.Service/Method`, unless a client has invented something else */
export function grpcShape(shapes: ShapeCache, target: string): CallShape {
  const key = `grpc ${target}`;
  const known = shapes.find(key);
  if (known !== undefined) return known;
  if (!/^\/[\w.]{1,200}\/\w{1,100}$/.test(target)) return shapes.add(key, namedShape("grpc", "_OTHER"));
  const name = target.slice(1).replaceAll(/\w+/g, (part) => (looksGenerated(part, "strict") ? "*" : part));
  return shapes.add(key, namedShape("grpc", name.endsWith("*") ? "_OTHER" : name));
}
