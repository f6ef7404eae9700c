/**
 * A span keeps the path `/orders/4711/invoice`, and its call is counted under `/orders/{id}/invoice`. Neither has the
 * query, or a segment that looks like a token. Pure.
 */
import { namesCredential } from "#model/secret/credential-names.ts";
import { HIDDEN_CREDENTIAL } from "#model/secret/credentials.ts";
import { hideTokensInPath } from "#model/secret/path-tokens.ts";
import type { CallShape } from "../call.ts";
import { looksGenerated } from "./mask-names.ts";
import { namedShape, type ShapeCache } from "./shape-cache.ts";

/** The rest of a longer target is not read. */
export const LONGEST_TARGET_BYTES = 512;
const SHORTEST_GIBBERISH_LENGTH = 12;
const MOST_FOLDED_SEGMENTS = 8;

/** The conventions of OpenTelemetry know these. Any other method is `_OTHER`. */
const METHODS: ReadonlySet<string> = new Set("GET POST PUT DELETE HEAD PATCH OPTIONS CONNECT TRACE QUERY".split(" "));
/** Numbers of orders stay, because people recognize a request by them. Those of cards have more digits. */
const NUMBER = /^\d{1,12}$/;
/** Most paths have only short words and numbers, and need no closer look. */
const PLAIN_PATH = /^(?:\/(?:(?![^/]{20})[a-z]{0,11}(?:[-_.][a-z]{1,11})*|v\d|\d{1,12}))+$/;
/** `v2`, `oauth2` and `i18n` are words too. */
const WORDS = /^(?:v\d+[a-z]*\d?|\D*|[a-z]{1,12}\d[a-z]{0,12}|2fa|[a-z]\d\d[a-z])$/i;
const STATIC_FILE = /\.(?:avif|css|eot|gif|ico|jpe?g|m?js|map|mp[34]|otf|pdf|png|svg|ttf|web[mp]|woff2?|zip)$/i;

/**
 * Returns undefined if the target has no path.
 * @param target is that of a request. If it has the full `LONGEST_TARGET_BYTES`, it counts as cut
 */
export function maskPath(target: string): string | undefined {
  const end = target.search(/[?#]/);
  const isCut = end === -1 && target.length >= LONGEST_TARGET_BYTES;
  const whole = end === -1 ? target : target.slice(0, end);
  if (!isCut && PLAIN_PATH.test(whole)) return end === -1 ? whole : detached(whole);
  // A request to a proxy has a whole URL, perhaps with a password.
  const path = whole.replace(/^https?:\/\/[^/]*\/?/i, "/");
  if (!path.startsWith("/")) return undefined;
  const segments = path.split("/").map(maskSegment);
  if (isCut) segments[segments.length - 1] = HIDDEN_CREDENTIAL;
  return segments.join("/").slice(0, LONGEST_TARGET_BYTES);
}

/** The names of built assets have a hash, and their extension still says what they are. */
function maskSegment(segment: string, index: number, segments: readonly string[]): string {
  if (segment === "" || NUMBER.test(segment)) return segment;
  // `/token/refresh` has a word where `/token/abc123` has a credential.
  const isNamed = !WORDS.test(segment) && (namesCredential(segments[index - 1] ?? "") || namesCredential(segment));
  return isNamed || looksLikeToken(segment) ? HIDDEN_CREDENTIAL + (STATIC_FILE.exec(segment)?.[0] ?? "") : segment;
}

function looksLikeToken(segment: string): boolean {
  // This also hides addresses of mail, parameters such as `;jsessionid=`, and escaped text.
  if (!/^[\w.~:,-]+$/.test(segment)) return true;
  if (segment.split(/[^a-z\d]/i).some((part) => !/^\d{1,6}$/.test(part) && (looksGenerated(part) || isGibberish(part))))
    return true;
  // A token in Base64 has hyphens and underscores at any place.
  const joined = segment.replaceAll(/[_-]/g, "");
  if (/[a-z][A-Z]|\d[A-Za-z]/.test(joined) && /[A-Z]/.test(joined) && /^\w+$/.test(joined) && looksGenerated(joined))
    return true;
  return hideTokensInPath(segment) !== segment;
}

/** Paths have fewer abbreviations than the names in SQL, so the rule for them can be stricter. */
function isGibberish(part: string): boolean {
  if (part.length < SHORTEST_GIBBERISH_LENGTH) return false;
  const vowels = part.match(/[aeiouy]/gi)?.length ?? 0;
  const words = part.replaceAll(/(?<=[a-z]{2})(?=[A-Z][a-z])/g, " ");
  return (
    5 * vowels < part.length ||
    /[^aeiouy ]{6}|[jqxz].*[jqxz]|\d\d[a-z]|\d\D+\d|^\d/i.test(words) ||
    /[a-z][A-Z]{2,}[a-z].*[A-Z]{2}/.test(part)
  );
}

/** A part of a string keeps the whole string alive in V8, here with its query. */
function detached(text: string): string {
  return ` ${text}`.slice(1);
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
  const isMethod = /^\/[\w.]{1,200}\/\w{1,100}$/.test(target) && !target.split(/[^a-z\d]/i).some(isGeneratedInMethod);
  return shapes.add(key, namedShape("grpc", isMethod ? target.slice(1) : "_OTHER"));
}

function isGeneratedInMethod(part: string): boolean {
  return !/^v\d+(?:p\d)?(?:alpha|beta)\d*$/.test(part) && looksGenerated(part);
}
