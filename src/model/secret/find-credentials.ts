/**
 * Finds the credentials inside a text or a command by where they stand: in a URL, after a name, or after an option. Users
 * choose the texts, so the time of every pattern grows only with their length. Pure.
 */
import { isCredential, KNOWN_TOKEN, looksInvented, namesCredential } from "./credential-names.ts";

export interface FoundCredential {
  /** A program gets this value. It differs from the text if that has quotes or escapes of a shell. */
  readonly value: string;
  readonly start: number;
  readonly end: number;
}

interface Word {
  readonly text: string;
  /** For each character, its offset in the text that the word is from. */
  readonly offsetOf: (index: number) => number;
}

/** A command can have a script, which can have another one. */
const MAXIMUM_DEPTH = 3;
/** A shell, a script, a template or the cluster replaces these. */
const REFERENCE =
  /^(?:\$[({]|\$(?:[A-Z_][A-Z\d_]*|[a-z_]*(?:pass|pw|secret|token|key)[a-z_]*|\d)$|`|\{\{|process\.env\b|os\.(?:environ|getenv)\b)|\0/;

/** In `docker://postgres:18@sha256:…`, the name and the tag look like a user and a password. */
const DIGEST = /^@sha\d+:/;

/** The text is a line of a shell, a script, the value of a variable, or a file of settings. */
export function findInText(text: string): readonly FoundCredential[] {
  return searchText(text, 0).filter(isValue);
}

/** Returns the credentials in each word of a command. */
export function findInWords(texts: readonly string[]): readonly (readonly FoundCredential[])[] {
  const words = texts.map((text) => ({ text, offsetOf: (index: number) => index }));
  return searchWords(words, 0).map((found) => found.filter(isValue));
}

/** Returns the whole value if that is a credential, and those inside it. */
export function findInVariable(name: string, given: string): readonly FoundCredential[] {
  // The name of a secret looks like a user with a password.
  const value = given.replaceAll(/\$\{secret:[a-z0-9-]{1,63}\}/g, ({ length }) => "\0".repeat(length));
  const whole = isCredential(name, value) && value === given ? [at(0, value)] : [];
  // Several values, or a user and a password: `API_KEYS=one,two`, `NEO4J_AUTH=neo4j/password`.
  const listed = whole.length === 0 ? [] : matchesOf(/([^,]+)/dg, value).filter((each) => looksInvented(each.value));
  const isLogin = /(?:auth|credentials?|creds|login)$/i.test(name);
  const login = isLogin ? matchesOf(/^[\w.@-]+[:/](?!\/)(\S+)$/dg, value) : [];
  const inUrl = /hook|(?<![a-z])ping/i.test(name) && value.includes("://") ? findInPath(at(0, value)) : [];
  const inside = [...[...listed, ...login, ...inUrl].filter(isValue), ...findInText(value)];
  return [...whole, ...(inside.length === 0 ? findInWholeUrl(value) : inside)];
}

/** No shell reads a variable, so its password can have spaces, quotes and dollar signs, and can begin like a port. */
function findInWholeUrl(value: string): readonly FoundCredential[] {
  const found = matchesOf(
    /^(?!https?:|wss?:)[\w+:]{1,32}:\/\/[^\s:/@[]*:(?!\d+[,; ]|\d+(?:\/\S*)?\?|\$[({])([^\n\0]+)@[^\s@]+$/dg,
    value,
  );
  return found.filter((each) => !each.value.includes("://") && !DIGEST.test(value.slice(each.end)));
}

function isValue({ value }: FoundCredential): boolean {
  // Answers quote lines of logs, whose stars must look as they do there.
  return /[^*]/.test(value) && !REFERENCE.test(value);
}

function at(start: number, value: string): FoundCredential {
  return { value, start, end: start + value.length };
}

/** Returns the first group of each match. The pattern needs the flags `d` and `g`. */
function matchesOf(pattern: RegExp, text: string, offset = 0): readonly FoundCredential[] {
  // Most texts have no match, and `matchAll` would copy the pattern for each of them.
  if (text.search(pattern) === -1) return [];
  return Array.from(text.matchAll(pattern), (match) => at(offset + (match.indices?.[1]?.[0] ?? 0), match[1] ?? ""));
}

// --- Texts

const PHRASES = [
  // Go's driver for MySQL and others have no scheme. An image with a digest, and a list of Kafka's voters, look similar.
  /(?<![\w:/.%-])(?!mailto:|sips?:|npm:)[\w.-]{1,64}:(?!\d+,)([^\s:@/"']{1,200})@(?!sha\d+:)(?:tcp\(|unix\(|[(/]|[\w.-]{1,253}[:/])/dg,
  /\bjdbc:oracle:\w{1,8}:\w{1,64}\/([^\s@]{1,200})@/dg,
  /\b(?:Bearer|Basic|Token)(?: |%20)(?=[\w.~+/=-]{0,200}[\dA-Z=][\w.~+/=-]|[\w.~+/=-]{16})(?![A-Z]?[a-z]{1,15}\b(?![.~+/=-]))([\w.~+/=-]{6,})/dg,
  /\bAuthorization["']?[:=] ?["']?(?:Bearer|Basic|Token)(?: |%20)([\w.~+/=-]+)/dgi,
  /\b(?:password|identified(?: with \w{1,64})? by) '([^'\n]{1,200})'/dgi,
  /^[ \t]{0,16}(?:requirepass|masterauth|rootpw|password)[ \t]{1,16}["']?([^\s"'=:][^\s"']*)/dgm,
  // In a connection string of .NET or ODBC, only a semicolon ends a value.
  /(?<=\w;)(?:password|pwd)=(\{[^}\n]{1,200}\}|[^;\n"'{]{1,200}(?=;\w|;?$))/dgi,
  /(?<![\w-])pass:([^\s"']{1,200})/dg,
  /(-----BEGIN [A-Z ]{0,16}PRIVATE KEY-----[^-]+)/dg,
  new RegExp(`(${KNOWN_TOKEN.source})`, "dg"),
];

/** The shortest is `pw=x`. */
const SHORTEST_PLACE_LENGTH = 4;

function searchText(text: string, depth: number): readonly FoundCredential[] {
  const commands = /[\s"'\\]|^[\w.-]{1,100}=/.test(text) ? splitCommands(text) : [];
  const inCommands = commands.flatMap((words) => searchWords(words, depth + 1, text).flat());
  return [...searchPatterns(text), ...inCommands];
}

function searchPatterns(text: string): readonly FoundCredential[] {
  if (text.length < SHORTEST_PLACE_LENGTH) return [];
  return [
    ...findInUrls(text),
    ...findInPairs(text),
    ...findInUserList(text),
    ...PHRASES.flatMap((pattern) => matchesOf(pattern, text)),
  ];
}

/** `chpasswd` reads `user:password`, from a pipe or from a list of cloud-init. */
function findInUserList(text: string): readonly FoundCredential[] {
  if (!text.includes("chpasswd")) return [];
  const listed = matchesOf(/^chpasswd:((?:\r?\n[ \t].*)+)/dgm, text).flatMap(({ value, start }) =>
    matchesOf(/^[ \t-]+[\w.-]+:(?!R$|RANDOM$)(\S+)$/dgm, value, start),
  );
  return [...listed, ...matchesOf(/(?<![\w-])[\w.-]{1,32}:([^\s"'|]{1,200})["']? ?\| ?(?:sudo )?chpasswd/dg, text)];
}

function findInUrls(text: string): readonly FoundCredential[] {
  return matchesOf(/:\/\/((?:(?!:\/\/)[^\s"])+)/dg, text).flatMap((url) => [
    ...findInUserInfo(url, /(?:rediss?|valkey)$/.test(text.slice(Math.max(0, url.start - 9), url.start - 3))),
    ...(/hook|hc-ping|api\.telegram/i.test(url.value) ? findInPath(url) : []),
  ]);
}

/** People often leave `@`, `/` and `#` in a password as they are. @param url is what follows `://` */
function findInUserInfo({ value: url, start }: FoundCredential, hasNoUsers: boolean): readonly FoundCredential[] {
  const colon = /^[^:/?#[]*:/.exec(url)?.[0].length;
  const authority = /^[^/?#]*/.exec(url)?.[0] ?? "";
  const end = authority.includes("@") ? authority.lastIndexOf("@") : url.indexOf("@");
  if (end === -1 || DIGEST.test(url.slice(end))) return [];
  if (colon !== undefined && colon <= end) {
    const isPort = end > authority.length ? /^\d+[/?#,;']/.test(url.slice(colon)) : /^\d+[,;']/.test(url.slice(colon));
    return isPort ? [] : [at(start + colon, url.slice(colon, end))];
  }
  // A token can stand in the place of the user.
  const user = url.slice(0, end);
  return end < authority.length && (hasNoUsers || (user.length >= 16 && looksInvented(user))) ? [at(start, user)] : [];
}

/** Everybody who knows the address of a webhook can use it. */
function findInPath({ value, start }: FoundCredential): readonly FoundCredential[] {
  return matchesOf(/(?<!\/)\/([\w:-]{16,})/dg, value, start).filter((part) => looksInvented(part.value));
}

const NAME = /(?<![\w.-])([\w.-]{1,100})\\?["']?\]?[ \t]{0,16}(?:=>|=|:(?=[ \t"'\\]))[ \t]{0,16}/g;
/** A comma or an ampersand ends a value only if another pair follows. */
const VALUE =
  /\\"([^"\\\n]{0,4096})\\"|"((?:[^"\\\n]|\\.){0,4096})"|'([^'\n]{0,4096})'|((?:(?![,&][\w.-]{1,100}=|&&|[,}](?:\s|$))[^\s;"']){1,4096})/dy;

/** Finds `password=x`, `"token": "x"` and `Password = x;`. */
function findInPairs(text: string): readonly FoundCredential[] {
  const found: FoundCredential[] = [];
  if (text.search(NAME) === -1) return found;
  let end = 0;
  for (const { 0: whole, 1: name = "", index } of text.matchAll(NAME)) {
    // After `PASSWORD= `, a shell's next word is not the value.
    if (index < end || /\S=[ \t]+$/.test(whole.slice(-18)) || !namesCredential(name)) continue;
    VALUE.lastIndex = index + whole.length;
    const [start = 0, stop = 0] = VALUE.exec(text)?.indices?.findLast((group) => group !== undefined) ?? [];
    if (isCredential(name, text.slice(start, stop))) found.push(at(start, text.slice(start, stop)));
    end = Math.max(end, stop);
  }
  return found;
}

// --- Commands

/** In other programs, these options mean a port, a path or an address. */
const SHORT_OPTIONS: readonly (readonly [program: RegExp, option: RegExp])[] = [
  [/^(?:redis|valkey|keydb)-(?:cli|benchmark)$/, /^-a$/],
  [/^(?:mongo(?:sh|dump|restore|import|export)?|sshpass|cqlsh|cypher-shell|rabbitmqadmin|login)$/, /^-p$/],
  [/^(?:sqlcmd|bcp|mosquitto_(?:pub|sub|rr)|zip|unzip)$/, /^-P$/],
  [/^ldap[a-z]+$/, /^-w$/],
];
const MYSQL = /^(?:(?:mysql|mariadb)(?!d$)[a-z_-]*|mongo(?:sh|dump|restore|import|export)?|sshpass)$/;
/** These commands end with a password, after this many other arguments. */
const LAST_ARGUMENTS =
  /(?:^| )(?:htpasswd -[a-zA-Z]*b[a-zA-Z]* \S+ \S+|mosquitto_passwd (?:-c )?-b (?:-c )?\S+ \S+|rabbitmqctl (?:add_user|change_password) \S+|mc (?:alias set|config host add) \S+ \S+ \S+)$/;
const LONGEST_COMMAND_WORDS = 7;

/** @param line the words are from this text, which has been searched for patterns */
function searchWords(words: readonly Word[], depth: number, line?: string): readonly (readonly FoundCredential[])[] {
  const names = words.map(({ text }) => text.slice(text.lastIndexOf("/") + 1));
  const options = SHORT_OPTIONS.filter(([program]) => names.some((name) => program.test(name)));
  const isMysql = names.some((name) => MYSQL.test(name));
  const hasLogins = names.some((name) => /^(?:curl|etcdctl|https?|xh)$/.test(name));
  const isSqlServer = names.includes("sqlcmd");
  const mayEndWithPassword = names.some((name) => /^(?:htpasswd|mosquitto_passwd|rabbitmqctl|mc)$/.test(name));
  return words.map(({ text, offsetOf }, index) => {
    const before = words[index - 1]?.text ?? "";
    const earlier = (): string =>
      names
        .slice(Math.max(0, index - LONGEST_COMMAND_WORDS), index)
        .map((name) => name || "/")
        .join(" ");
    const isWhole =
      (/^--?[\w.-]{2,100}$/.test(before) && !text.startsWith("--") && isArgumentOf(before, text)) ||
      options.some(([, option]) => option.test(before)) ||
      (mayEndWithPassword && LAST_ARGUMENTS.test(earlier()));
    const own = isWhole ? [at(0, text)] : findInWord(text, before, { isMysql, isSqlServer, hasLogins });
    const isDone = isWhole || (line !== undefined && own.length > 0);
    const found = isDone ? own : [...own, ...searchInside(text, depth, line)];
    return found.map(({ value, start, end }) => ({ value, start: offsetOf(start), end: offsetOf(end - 1) + 1 }));
  });
}

function searchInside(word: string, depth: number, line: string | undefined): readonly FoundCredential[] {
  if (depth < MAXIMUM_DEPTH && /\s/.test(word)) return searchText(word, depth);
  // Only quotes and escapes can have hidden something from the search of the line.
  return line === undefined || /[^\w./-]/.test(word) ? searchPatterns(word) : [];
}

function isArgumentOf(option: string, text: string): boolean {
  // `-pPASSWORD` has its value already, and `--password -h` asks for one.
  if (/^-p[^a-z]/.test(option) || /^-[a-zA-Z]$/.test(text)) return false;
  return namesCredential(option) && isCredential(option, text);
}

interface Programs {
  readonly isMysql: boolean;
  readonly isSqlServer: boolean;
  /** For other programs, `--user` is followed by a user and a group. */
  readonly hasLogins: boolean;
}

function findInWord(text: string, before: string, programs: Programs): readonly FoundCredential[] {
  const { isMysql, isSqlServer, hasLogins } = programs;
  const [pair = "", name = ""] = /^([\w.-]{1,100})=/.exec(text) ?? [];
  const value = text.slice(pair.length);
  // The value ends earlier in `password=x host=db`, and in the script of a shell.
  const hasMore = /[\s;&,][\w.-]{1,100}=/.test(value) || /^-[a-z]*c$/.test(before);
  if (name !== "" && !hasMore && namesCredential(name) && isCredential(name, value)) return [at(pair.length, value)];
  const isLogin = /^(?:-[a-zA-Z]*u|-a|--(?:proxy-)?user|--auth)$/.test(before) || /^(?:--user=|-u)/.test(text);
  if ((isLogin && hasLogins) || /basic.?auth$/.test(name || before)) return matchesOf(/^[^:]+:(.+)$/dg, text);
  if (/^(?:-H|--header)$/.test(before))
    return matchesOf(/^[\w-]+:(\S+)$/dg, text).filter((each) => isCredential(text.slice(0, each.start), each.value));
  if (isSqlServer && text.startsWith("-P")) return matchesOf(/^-P(.+)$/dg, text);
  // Redis gives a user a password with `--user NAME on >PASSWORD`.
  if (before === "on") return matchesOf(/^>([^/>&].*)$/dg, text);
  if (!text.startsWith("-p")) return [];
  // Elsewhere, `-p8080:80` is a port, and `-print` is a word.
  const isPassword =
    isMysql ||
    !/^-p(?:(?:ort|rofile|id|ath|ool|roxy|refix|arallel).*|[a-zA-Z-]?[a-z-]*|[\d.:]+(?:\/\w+)?|[\w.-]*[=/].*)$/.test(
      text,
    );
  return isPassword ? matchesOf(/^-p(\S.*)$/dg, text) : [];
}

const PIECE =
  /(?<end>[;|\n]|&&?)|(?<blank>[ \t\r]+|\\\r?\n)|'(?<single>[^']*)'|"(?<double>(?:[^"\\]|\\[^])*)"|\\(?<escaped>[^])|[^\s;|&'"\\]+|[^]/g;

/** Splits a script as a shell does. Unlike `splitShellWords`, it keeps offsets, and an open quote is a plain character. */
function splitCommands(script: string): readonly (readonly Word[])[] {
  const commands: Word[][] = [[]];
  let [text, offsets] = ["", [] as number[]];
  function endWord(): void {
    const own = offsets;
    if (text !== "") commands.at(-1)?.push({ text, offsetOf: (index) => own[index] ?? 0 });
    [text, offsets] = ["", []];
  }
  for (const { 0: piece, index, groups = {} } of script.matchAll(PIECE)) {
    const { end, blank, single, double, escaped } = groups;
    if ((end ?? blank) !== undefined) {
      endWord();
      if (end !== undefined) commands.push([]);
      continue;
    }
    const inner = single ?? double ?? escaped ?? piece;
    const start = index + Number(inner !== piece);
    for (let each = 0; each < inner.length; each++) {
      if (double !== undefined && /^\\[$`"\\]/.test(inner.slice(each, each + 2))) each++;
      text += inner.charAt(each);
      offsets.push(start + each);
    }
  }
  endWord();
  return commands.filter((words) => words.length > 0);
}
