/**
 * Kinds of values. A kind reads a value from TOML or from text (environment, flags), reports what is expected if the
 * value is invalid, and formats it as TOML. If a kind has a unit (`Ms`, `Bytes`), the property in the typed
 * configuration ends with it.
 */
import { isIP } from "node:net";
import { resolve } from "node:path";
import { formatDuration, formatSize, parseDuration, parseSize, type SizeSteps } from "#base/quantity.ts";
import { Secret } from "#base/secret.ts";
import { formatSocketAddress } from "#base/url-parts.ts";
import { findChoice } from "./suggest.ts";
import type { TomlNode } from "./toml-document.ts";

/** A redacted secret in TOML. */
const REDACTED = '"[redacted]"';

/** Context for reading. `fail` reports a problem at `node`, or for the whole value. */
export interface ReadContext {
  /** Directory for relative paths. */
  readonly baseDirectory: string;
  /** Replaces `${env:NAME}` and `${file:PATH}`. Undefined if one is missing, which is reported. */
  expand(text: string, node?: TomlNode): string | undefined;
  fail(expectation: string, options?: { readonly node?: TomlNode | undefined; readonly hideText?: boolean }): undefined;
}

/** Reads a text from the environment, a flag or YAML, in which nothing is substituted. */
export function readAs<T>(kind: ValueKind<T, string>, value: string, fail: ReadContext["fail"], baseDirectory = "/") {
  return kind.fromText(value, { baseDirectory, expand: (same) => same, fail });
}

export interface ValueKind<T, Unit extends string = ""> {
  /** Type in the reference: `duration`, `"auto" | "kvm" | "tcg"`. */
  readonly type: string;
  readonly unit: Unit;
  /** The value is never shown. */
  readonly secret: boolean;
  readonly values?: readonly string[];
  fromToml(node: TomlNode, context: ReadContext): T | undefined;
  fromText(text: string, context: ReadContext): T | undefined;
  /** Formats the value as TOML. Secrets become `"[redacted]"`. */
  show(value: T): string;
}

/** Reports an invalid text. The default message is the expectation of its kind. */
type Refuse = (expectation?: string, hideText?: boolean) => undefined;

interface TextKindOptions<T, Unit extends string> {
  readonly type: string;
  readonly unit: Unit;
  readonly secret?: boolean;
  readonly values?: readonly string[];
  /** Message for another TOML type: `expected …`. */
  readonly expectation: string;
  parse(text: string, refuse: Refuse, context: ReadContext): T | undefined;
  /** Returns the text without quotes. Default: `String`. */
  show?(value: T): string;
}

/** A kind that is a string in TOML. */
function textKind<T, Unit extends string>(options: TextKindOptions<T, Unit>): ValueKind<T, Unit> {
  const secret = options.secret ?? false;
  const read = (text: string, context: ReadContext, node?: TomlNode): T | undefined => {
    const refuse: Refuse = (expectation = options.expectation, hideText = false) =>
      context.fail(expectation, { node, hideText: secret || hideText });
    return options.parse(text, refuse, context);
  };
  return {
    type: options.type,
    unit: options.unit,
    secret,
    ...(options.values === undefined ? {} : { values: options.values }),
    fromToml(node, context) {
      if (node.kind !== "string") return context.fail(options.expectation, { node, hideText: secret });
      const text = context.expand(node.value, node);
      return text === undefined ? undefined : read(text, context, node);
    },
    fromText: (text, context) => read(text, context),
    show: (value) => (secret ? REDACTED : quote(options.show?.(value) ?? String(value))),
  };
}

/** Numbers, `true` and `false` need no quotes. They count as they are written, so `1.10` keeps its zero. */
export function orUnquoted<T, Unit extends string>(kind: ValueKind<T, Unit>): ValueKind<T, Unit> {
  return { ...kind, fromToml: (node, context) => kind.fromToml(asString(node), context) };
}

export function asString(node: TomlNode): TomlNode {
  const isUnquoted = node.kind !== "string" && node.kind !== "array" && node.kind !== "table";
  return isUnquoted ? { at: node.at, text: node.text, kind: "string", value: node.text } : node;
}

/** A string with a special format. `parse` returns undefined if it is not valid. */
export function customText<T>(options: {
  readonly type: string;
  readonly expectation: string;
  parse(text: string): T | undefined;
  show(value: T): string;
}): ValueKind<T> {
  return textKind<T, "">({ ...options, unit: "", parse: (value, refuse) => options.parse(value) ?? refuse() });
}

export interface TextOptions {
  readonly pattern?: RegExp;
  /** Description of the pattern: `1 to 63 letters, digits …`. */
  readonly expectation?: string;
  readonly maximumLength?: number;
  readonly allowEmpty?: boolean;
}

export function text(options: TextOptions = {}): ValueKind<string> {
  const maximumLength = options.maximumLength ?? 4096;
  const expectation = `expected ${options.expectation ?? "a string"}`;
  return textKind({
    type: "string",
    unit: "",
    expectation,
    parse(value, refuse) {
      if (value.length > maximumLength) return refuse(`expected at most ${maximumLength} characters`);
      if (value === "" && options.allowEmpty !== true) return refuse("expected a string that is not empty");
      if (/\p{Cc}/u.test(value)) return refuse("expected a string without control characters");
      if (options.pattern !== undefined && !options.pattern.test(value)) return refuse();
      return value;
    },
  });
}

const attributeText = text({ maximumLength: 1024, allowEmpty: true });

/** A string that is never shown. */
export const secretText: ValueKind<Secret> = textKind<Secret, "">({
  type: "string (secret)",
  unit: "",
  secret: true,
  expectation: "expected a string",
  parse(value, refuse) {
    if (value === "" || value.length > 8192) return refuse("expected 1 to 8192 characters");
    return /\p{Cc}/u.test(value) ? refuse("expected a string without control characters") : new Secret(value);
  },
});

/** A valid HTTP and gRPC header value. It may be empty. */
export const headerText: ValueKind<Secret> = textKind<Secret, "">({
  type: "string (secret)",
  unit: "",
  secret: true,
  expectation: "expected a string",
  parse: (value, refuse) =>
    /^[\u0020-\u007e]{0,8192}$/.test(value)
      ? new Secret(value)
      : refuse("expected at most 8192 characters of printable ASCII (no newline at the end)"),
});

export function choice<const V extends string>(...values: readonly V[]): ValueKind<V> {
  const expectation = `expected ${listed(values)}`;
  return textKind<V, "">({
    type: values.map(quote).join(" | "),
    unit: "",
    values,
    expectation,
    parse: (value, refuse) => findChoice(values, value) ?? refuse(),
  });
}

/** A path. Relative paths refer to the directory of the configuration file, or to the working directory. */
export const path: ValueKind<string> = textKind({
  type: "path",
  unit: "",
  expectation: "expected a path",
  parse(value, refuse, context) {
    if (value === "" || value.length > 4096 || value.includes("\0")) return refuse();
    if (value.startsWith("~"))
      return refuse('only a shell replaces "~": write the whole path, or "./~" for a folder with that name');
    if (/^["'[]/.test(value))
      return refuse('expected a path without quotes or brackets around it, or with "./" before them');
    return resolve(context.baseDirectory, value);
  },
});

/** Path of a PEM file with certificates or a key. */
export const pemFile: ValueKind<string> = { ...path };

export interface SocketAddress {
  /** Host name, IPv4 or IPv6 address (without brackets). */
  readonly host: string;
  /** 0: any free port. */
  readonly port: number;
}

const HOST_NAME = /^(?=.{1,253}$)[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$/i;

export const address: ValueKind<SocketAddress> = textKind({
  type: "host:port",
  unit: "",
  expectation: 'expected host:port, such as "127.0.0.1:7001"',
  parse(value, refuse) {
    const parsed = parseSocketAddress(value);
    return parsed ?? refuse('expected host:port, such as "127.0.0.1:7001" or "[::1]:7001", port 0 to 65535');
  },
  show: formatSocketAddress,
});

/** For a port that clients must know, in a part of the node that has only IPv4. */
export const fixedAddress: ValueKind<SocketAddress> = textKind({
  type: "address:port",
  unit: "",
  expectation: 'expected address:port, such as "0.0.0.0:80"',
  parse(value, refuse) {
    const parsed = parseSocketAddress(value);
    const isValid = parsed !== undefined && isIP(parsed.host) === 4 && parsed.port > 0;
    return isValid ? parsed : refuse('expected an IPv4 address and a port from 1 to 65535, such as "0.0.0.0:80"');
  },
  show: formatSocketAddress,
});

/** Parses `host:port` or `[v6]:port`. Undefined if not valid. */
export function parseSocketAddress(value: string): SocketAddress | undefined {
  const match = /^(?:\[([^\]]+)\]|([^:]*)):(\d{1,5})$/.exec(value);
  if (match === null) return undefined;
  const [, v6, name, digits] = match;
  const port = Number(digits);
  if (port > 65_535) return undefined;
  if (v6 !== undefined) return isIP(v6) === 6 ? { host: v6, port } : undefined;
  if (name === undefined) return undefined;
  const numeric = /^[\d.]+$/.test(name);
  return (numeric ? isIP(name) === 4 : HOST_NAME.test(name)) ? { host: name, port } : undefined;
}

/** Returns whether the host stands for all addresses of the machine. You can listen on it, but not connect to it. */
export function isWildcardHost(host: string): boolean {
  return host === "0.0.0.0" || /^[0:]+$/.test(host);
}

/** Address of a listener for other machines. */
export interface AdvertisedAddress {
  readonly host: string;
  /** Undefined: the listener's own port. */
  readonly port: number | undefined;
}

/** Accepts `host` or `host:port`, but no wildcard address, because nobody can connect to that. */
export const advertisedAddress: ValueKind<AdvertisedAddress> = customText({
  type: "host or host:port",
  expectation:
    'expected a host that others can call, with or without a port, such as "node-1.example" or "10.0.0.4:9090"',
  parse(value) {
    const withPort = parseSocketAddress(value);
    const host = withPort?.host ?? parseSocketAddress(`${isIP(value) === 6 ? `[${value}]` : value}:0`)?.host;
    if (host === undefined || withPort?.port === 0 || isWildcardHost(host)) return undefined;
    return { host, port: withPort?.port };
  },
  show: ({ host, port }) => (port === undefined ? host : formatSocketAddress({ host, port })),
});

/**
 * An OTLP endpoint: a URL, with or without a scheme. It must not contain credentials, because they would appear in
 * logs.
 */
export const endpoint: ValueKind<string> = textKind({
  type: "URL or host:port",
  unit: "",
  expectation: 'expected a URL, such as "http://localhost:4317"',
  parse(value, refuse) {
    if (parseSocketAddress(value) !== undefined) return value;
    if (!/^[^/]+:\d+(\/|$)/.test(value)) return parseHttpUrl(value, refuse);
    return parseHttpUrl(`http://${value}`, refuse) === undefined ? undefined : value;
  },
});

/** Base URL of an HTTP service. */
export const httpUrl: ValueKind<string> = textKind({
  type: "URL",
  unit: "",
  expectation: 'expected a URL, such as "http://localhost:9090"',
  parse: parseHttpUrl,
});

function parseHttpUrl(value: string, refuse: Refuse): string | undefined {
  const url = URL.canParse(value) && value.length <= 2048 ? new URL(value) : undefined;
  if (url === undefined || (url.protocol !== "http:" && url.protocol !== "https:") || url.hostname === "") {
    return refuse('expected a URL with http:// or https://, such as "http://localhost:4317"', value.includes("@"));
  }
  if (url.username !== "" || url.password !== "")
    return refuse("the URL must not contain credentials: use basic_auth or headers", true);
  if (url.search !== "" || url.hash !== "")
    return refuse("expected a URL without query and fragment: use headers", true);
  return value;
}

export function duration(limits: { readonly minimumMs: number; readonly maximumMs: number }): ValueKind<number, "Ms"> {
  const range = `${formatDuration(limits.minimumMs)} to ${formatDuration(limits.maximumMs)}`;
  const expectation = `expected a duration from ${range}, such as "10s" or "1m30s"`;
  return textKind({
    type: `duration, ${range}`,
    unit: "Ms",
    expectation,
    parse(value, refuse) {
      const durationMs = parseDuration(value);
      const fits = durationMs !== undefined && durationMs >= limits.minimumMs && durationMs <= limits.maximumMs;
      return fits ? durationMs : refuse();
    },
    show: formatDuration,
  });
}

export function size(
  limits: {
    readonly minimumBytes: number;
    readonly maximumBytes?: number;
  } & SizeSteps,
): ValueKind<number, "Bytes"> {
  const maximumBytes = limits.maximumBytes ?? Number.MAX_SAFE_INTEGER;
  const least = `at least ${formatSize(limits.minimumBytes)}`;
  const range = limits.maximumBytes === undefined ? least : `${least} and at most ${formatSize(maximumBytes)}`;
  const expectation = `expected a size of ${range}, such as "512MiB"`;
  return textKind({
    type: `size, ${range}`,
    unit: "Bytes",
    expectation,
    parse(value, refuse) {
      const bytes = parseSize(value, limits);
      return bytes !== undefined && bytes >= limits.minimumBytes && bytes <= maximumBytes ? bytes : refuse();
    },
    show: formatSize,
  });
}

export const boolean: ValueKind<boolean> = {
  type: "boolean",
  unit: "",
  secret: false,
  fromToml: (node, context) =>
    node.kind === "boolean" ? node.value : context.fail("expected true or false", { node }),
  fromText(value, context) {
    const lowered = value.toLowerCase();
    if (lowered === "true" || lowered === "1") return true;
    if (lowered === "false" || lowered === "0") return false;
    return context.fail("expected true or false");
  },
  show: String,
};

export interface NumberLimits {
  readonly minimum: number;
  readonly maximum: number;
}

/** Attribute values as in OpenTelemetry. */
export type AttributeValue = string | number | boolean | readonly string[] | readonly number[] | readonly boolean[];

/** As text, always a string, like in OTEL_RESOURCE_ATTRIBUTES. */
export const attributeValue: ValueKind<AttributeValue> = {
  type: "string, number, boolean or a list of one of them",
  unit: "",
  secret: false,
  fromToml(node, context) {
    if (node.kind !== "array") return attributeScalar(node, context);
    if (node.items.length > 64) return context.fail("expected at most 64 items", { node, hideText: true });
    const items = node.items.map((item) => attributeScalar(item, context));
    if (items.every((item) => typeof item === "string")) return items;
    if (items.every((item) => typeof item === "number")) return items;
    if (items.every((item) => typeof item === "boolean")) return items;
    return items.includes(undefined) ? undefined : context.fail("expected items of one type", { node });
  },
  fromText: (value, context) => attributeText.fromText(value, context),
  show: (value) => (typeof value === "string" ? quote(value) : JSON.stringify(value)),
};

function attributeScalar(node: TomlNode, context: ReadContext): string | number | boolean | undefined {
  if (node.kind === "boolean") return node.value;
  if ((node.kind === "integer" || node.kind === "float") && Number.isFinite(node.value)) return node.value;
  return attributeText.fromToml(node, context);
}

export function integer(limits: NumberLimits): ValueKind<number> {
  return numberKind("integer", limits, Number.isSafeInteger);
}

export function decimal(limits: NumberLimits): ValueKind<number> {
  return numberKind("number", limits, Number.isFinite);
}

function numberKind(
  name: string,
  { minimum, maximum }: NumberLimits,
  isValid: (value: number) => boolean,
): ValueKind<number> {
  const expectation = `expected ${name === "integer" ? "an integer" : "a number"} from ${minimum} to ${maximum}`;
  const fits = (value: number): boolean => isValid(value) && value >= minimum && value <= maximum;
  return {
    type: `${name}, ${minimum} to ${maximum}`,
    unit: "",
    secret: false,
    fromToml(node, context) {
      const wellTyped = node.kind === "integer" || (node.kind === "float" && name === "number");
      if (node.kind === "string") return context.fail(`${expectation}, without quotes`, { node });
      return wellTyped && fits(node.value) ? node.value : context.fail(expectation, { node });
    },
    fromText(value, context) {
      const parsed = /^[+-]?\d+(\.\d+)?(e[+-]?\d+)?$/i.test(value) ? Number(value) : Number.NaN;
      return fits(parsed) ? parsed : context.fail(expectation);
    },
    show: String,
  };
}

/** A TOML basic string. */
export function quote(value: string): string {
  return JSON.stringify(value).replaceAll("\u007F", "\\u007F");
}

function listed(values: readonly string[]): string {
  const quoted = values.map(quote);
  return quoted.length < 2 ? quoted.join("") : `${quoted.slice(0, -1).join(", ")} or ${quoted.at(-1) ?? ""}`;
}
