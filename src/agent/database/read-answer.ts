/**
 * Reads what the client of a database has printed. The guest is not trusted: a row that is not exactly as expected is
 * dropped, and only the shapes of statements are kept. Pure.
 *
 *   connections USED LIMIT                      MySQL prints two of its own variables instead
 *   client HOST:PORT CONNECTIONS IDLE WAITING
 *   wait SESSION BLOCKER
 *   transaction SESSION IS_WAITING AGE_MS
 *   session SESSION HOST:PORT STATE AGE_MS IS_CUT xSTATEMENT
 */
import { isIP } from "node:net";
import { maskSql } from "#calls/shapes/mask-sql.ts";
import type { Statement } from "#model/calls/held-locks.ts";
import { type Dialect, MAXIMUM_SESSIONS, MAXIMUM_STATEMENT_BYTES } from "./questions.ts";

/** `local` is a program in the database's own VM. For `named`, the server has looked the address up. */
export type Client =
  | { readonly kind: "remote"; readonly address: string; readonly port: number }
  | { readonly kind: "named"; readonly name: string; readonly port: number }
  | { readonly kind: "local" | "autovacuum" };

export interface ClientCounts {
  readonly client: Client;
  readonly connections: number;
  readonly idle: number;
  /** They wait for a lock. */
  readonly waiting: number;
}

export interface Session {
  readonly id: number;
  readonly client: Client;
  readonly state: "waiting" | "running" | "idle";
  /** Its statement began at least this long ago. */
  readonly ageMs: number;
  /** Undefined: it has none, or the server has not said. */
  readonly transactionAgeMs: number | undefined;
  /** It waits for these sessions. */
  readonly blockers: readonly number[];
  /** What it runs. An idle session of PostgreSQL has its last one. */
  readonly statement: Statement | undefined;
}

/** Redis has run this command, and answered nobody meanwhile. */
export interface SlowCommand {
  readonly client: Client;
  readonly command: string;
  readonly durationMs: number;
  /** It has ended so long ago, give or take a second. */
  readonly ageMs: number;
}

export interface Answer {
  /** The connection of the question is left out. */
  readonly used: number;
  readonly limit: number;
  readonly clients: readonly ClientCounts[];
  readonly sessions: readonly Session[];
  /** The server may keep silent about who holds a lock. Then `sessions` has the idle ones too. */
  readonly mayOmitHolders: boolean;
  readonly slowCommands: readonly SlowCommand[];
}

const MAXIMUM_ROWS = 16 * MAXIMUM_SESSIONS;
const MAXIMUM_CLIENTS = 64;
/** Masking runs in the daemon's thread. Further statements of an answer stay unknown. */
const MAXIMUM_MASKED_BYTES = 32 * 1024;
const rowPatterns = {
  connections: /^connections (\d{1,9}) (\d{1,9})$/,
  connected: /^Threads_connected (\d{1,9})$/,
  limit: /^max_connections (\d{1,9})$/,
  client: /^client (\S{1,300}) (\d{1,9}) (\d{1,9}) (\d{1,9})$/,
  wait: /^wait (\d{1,15}) (\d{1,15})$/,
  transaction: /^transaction (\d{1,15}) ([01]) (\d{1,15})$/,
  session: /^session (\d{1,15}) (\S{1,300}) (waiting|running|idle) (\d{1,15}) ([01]) x([\dA-Fa-f]*)$/,
};

/** Returns undefined unless the server has said how many connections it has. */
export function readSqlAnswer(dialect: Exclude<Dialect, "redis">, output: string): Answer | undefined {
  // The last line is empty, or was cut at the limit of the output.
  const lines = output.replaceAll("\t", " ").split("\n", MAXIMUM_ROWS).slice(0, -1);
  const rowsOf = (kind: keyof typeof rowPatterns): readonly (readonly string[])[] =>
    lines.map((line) => rowPatterns[kind].exec(line)?.slice(1)).filter((row) => row !== undefined);
  const numbersOf = (kind: keyof typeof rowPatterns) => rowsOf(kind).map((row) => row.map(Number));
  const [used = (numbersOf("connected")[0]?.[0] ?? 0) - 1, limit = numbersOf("limit")[0]?.[0] ?? 0] =
    numbersOf("connections")[0] ?? [];
  if (used < 0 || limit === 0) return undefined;
  const clients = rowsOf("client").map(([host = "", ...counts]) => {
    const [connections = 0, idle = 0, waiting = 0] = counts.map(Number);
    return { client: readClient(host), connections, idle, waiting };
  });
  const waits = Map.groupBy(numbersOf("wait"), ([id]) => id);
  const transactions = new Map(numbersOf("transaction").map(([id, isWaiting, ageMs]) => [id, { isWaiting, ageMs }]));
  const statements = new Map<string, Statement | undefined>();
  let maskedBytes = 0;
  const statementOf = (hex: string, isCut: boolean): Statement | undefined =>
    statements.getOrInsertComputed(`${isCut} ${hex}`, () =>
      (maskedBytes += hex.length / 2) > MAXIMUM_MASKED_BYTES ? undefined : readStatement(dialect, hex, isCut),
    );
  const sessions = rowsOf("session")
    .slice(0, 4 * MAXIMUM_SESSIONS)
    .map(([id, host = "", state, ageMs, isCut, hex = ""]): Session => {
      const blockers = (waits.get(Number(id)) ?? []).map(([, blocker = 0]) => blocker);
      const transaction = transactions.get(Number(id));
      const isWaiting = state === "waiting" || blockers.length > 0 || transaction?.isWaiting === 1;
      return {
        id: Number(id),
        client: readClient(host),
        state: isWaiting ? "waiting" : state === "running" ? state : "idle",
        ageMs: Number(ageMs),
        transactionAgeMs: transaction?.ageMs,
        blockers,
        statement: statementOf(hex, isCut === "1"),
      };
    });
  return {
    used,
    limit,
    clients: clients.slice(0, MAXIMUM_CLIENTS),
    sessions,
    mayOmitHolders: dialect === "mysql",
    slowCommands: [],
  };
}

function readStatement(dialect: "postgresql" | "mysql", hex: string, isCut: boolean): Statement | undefined {
  if (hex === "" || hex.length > 2 * MAXIMUM_STATEMENT_BYTES) return undefined;
  const { text, target } = maskSql(Buffer.from(hex, "hex").toString(), dialect, { isCut });
  return text === "" ? undefined : { text, target };
}

function readClient(text: string): Client {
  const [, host = text, digits = "0"] = /^\[?(?:::ffff:)?(.*?)\]?:(\d{1,5})$/.exec(text) ?? [];
  const port = Number(digits);
  if (host === "autovacuum") return { kind: host };
  if (/^(?:-|localhost|127\.0\.0\.1|::1|\/.*)$/.test(host)) return { kind: "local" };
  if (isIP(host) !== 0) return { kind: "remote", address: host, port };
  return { kind: "named", name: /^[a-z][\w-]{0,62}(?=\.|$)/i.exec(host)?.[0] ?? "an unknown client", port };
}

/** A reply of `redis-cli --csv` has numbers and quoted strings. Its nested lists are flattened. */
const CSV_FIELD = /(?:"((?:[^"\\]|\\.){0,1000})"|(\d{1,20}))(?:,|$)/gy;
/** A connection that has sent nothing for so long is idle. */
const IDLE_SECONDS = 5;

/** The replies are those of `INFO clients`, `CONFIG GET maxclients`, and then `TIME` and `SLOWLOG GET`, or `CLIENT LIST`. */
export function readRedisAnswer(output: string): Answer | undefined {
  const used = Number(/^connected_clients:(\d{1,9})\b/m.exec(output)?.[1] ?? 0) - 1;
  const limit = Number(/^(?:maxclients:|"maxclients",")(\d{1,9})\b/m.exec(output)?.[1] ?? 0);
  if (used < 0 || limit === 0) return undefined;
  const [, nowSeconds, log = ""] = /^"(\d{1,12})","\d{1,6}"\n(.*)\n/m.exec(output) ?? [];
  const connections = Array.from(output.matchAll(/^id=\d+ addr=(\S{1,300}) .{0,1000}? idle=(\d{1,9}) /gm), (match) => ({
    client: readClient(match[1] ?? ""),
    isIdle: Number(match[2]) >= IDLE_SECONDS,
  }));
  const byHost = Map.groupBy(connections, ({ client }) => (client.kind === "remote" ? client.address : client.kind));
  const clients = [...byHost.values()].flatMap((own) => {
    const idle = own.filter(({ isIdle }) => isIdle).length;
    return own[0] === undefined ? [] : { client: own[0].client, connections: own.length, idle, waiting: 0 };
  });
  const slowCommands = readSlowLog(log, Number(nowSeconds));
  const largest = clients.toSorted((one, other) => other.connections - one.connections).slice(0, MAXIMUM_CLIENTS);
  return { used, limit, clients: largest, sessions: [], mayOmitHolders: false, slowCommands };
}

/** An entry has its ID, its time and its microseconds, and then the command, the arguments, the client and its name. */
function readSlowLog(line: string, nowSeconds: number): readonly SlowCommand[] {
  const entries: { readonly numbers: number[]; readonly words: string[] }[] = [];
  for (const [, word, field] of line.matchAll(CSV_FIELD).take(MAXIMUM_ROWS)) {
    const last = entries.at(-1);
    if (word !== undefined) last?.words.push(word);
    else if (last === undefined || last.words.length > 0) entries.push({ numbers: [Number(field)], words: [] });
    else last.numbers.push(Number(field));
  }
  return entries.flatMap(({ numbers, words }) => {
    const [[endSeconds = NaN, microseconds = NaN], [command = ""]] = [numbers.slice(-2), words];
    const [durationMs, ageMs] = [microseconds / 1000, 1000 * (nowSeconds - endSeconds)];
    if (words.length < 3 || !/^[A-Za-z][A-Za-z._]{0,31}$/.test(command) || !Number.isFinite(durationMs + ageMs))
      return [];
    return { client: readClient(words.at(-2) ?? ""), command: command.toUpperCase(), durationMs, ageMs };
  });
}
