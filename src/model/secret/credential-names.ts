/** Says whether a value is a credential, from the name that it stands under and from its look. Pure. */

/** These are also found at the end of a word, as in `PGPASSWORD`. */
const PASSWORD =
  /(?:passw(?:or)?d|passwort|passphrase|passcode)s?$|^(?!(?:by|com|sur|over|first|multi)pass$)[a-z]*pass$|^(?:db)?p(?:w|wd|sw|swd|ass?wd)$|(?:root|admin|bind)pw$/;
const SECRET =
  /(?:secret|token|credential|(?:api|app|access|auth|secret|private|master|license)key)$|^(?:pin|psk|pat)$/;
/** Harmless values have these names too: `CACHE_KEY=homepage`, `AUTH=ldap`. */
const AMBIGUOUS =
  /key$|auth$|^(?:keys|secrets|tokens|credentials|creds|authorization|bearer|jwt|cookie|salt|pepper|sig|signature|hmac|license|webhook)$/;
/** Most keys with a longer name are secret, but these select something. */
const HARMLESS_KEY =
  /^(?:cache|column|config|field|foreign|group|hash|id|idempotency|index|json|label|level|lock|lookup|message|object|order|partition|primary|project|queue|range|record|redis|routing|row|s|shard|sort|state|tag|time|timestamp|translation|unique)$/;
/** Most names have none of the words above. */
const ANY_WORD =
  /pas|pw|psw|secret|token|cred|key|auth|pin|psk|pat|bearer|jwt|cookie|salt|pepper|sig|hmac|license|webhook/i;

/** After `PASSWORD` or `TOKEN`, such a word names something about the credential: `PASSWORD_FILE`, `TOKEN_TTL`. */
const PROPERTIES: ReadonlySet<string> = new Set(
  `addr address age algo algorithm arn attempts attribute audience bits chars class cmd column command complexity
  converter cost count days delimiter deserializer dir directory disabled domain domains driver duration enable
  enabled encoder encoding encryption endpoint engine env expiration expire expires expiry field file filename files
  folder format hasher hashing header host hours id interval issuer label len length level lifetime limit location max
  message method min minutes mode ms name namespace page param path pattern plugin policy port prefix prompt provider
  realm ref regex region required reset rounds route rules scheme scope scopes seconds serializer size source stdin
  strategy strength subject suffix table template timeout ttl type uri url username validator validity var version`.split(
    /\s+/,
  ),
);
/** These can also say whose credential it is: `PASSWORD_USER`, `TOKEN_STORAGE`. */
const HOLDERS: ReadonlySet<string> = new Set(
  "authentication backend bucket cache email login manager project storage store user".split(" "),
);
/** Values under these names can look random, and people search their logs for them. */
const PUBLIC =
  /(?:^| )(?:public|pub|publishable|site|sha|commit|revision|digest|checksum|fingerprint|build|tag|gpg)(?: |$)/;

/** Services begin their tokens like this, so that scanners can find them. */
export const KNOWN_TOKEN =
  /(?<![\w-])(?:(?:gh[pousr]_|github_pat_|glpat-|gl[cs]a?_|xox[abeprs]-|xapp-|[sr]k_(?:live|test)_|whsec_|sk-|npm_|pypi-|hf_|dckr_pat_|AIza|GOCSPX-)(?=[\w-]{0,64}[A-Z\d])[\w-]{20,}|(?:SG\.|hvs\.|eyJ)[\w.-]{40,})/g;

const SWITCH = /^(?:true|false|yes|no|on|off|none|null|nil|0|1|enabled|disabled|required|optional|[|>][+-]?|[[{])$/i;
/** Base64 can begin with a slash too, but rarely with a folder of small letters. */
const PATH = /^(?:~|\.\.?)\/\S*$|^\/[a-z][a-z._-]*(?:\/[\w.@-]*)+$/;
/** A password can look like these too. */
const SHORT_PATH = /^[\w./-]+\.(?:pem|key|crt|json|txt|p12|jks|ya?ml)$|^\/[a-z]+$/;
const HOST_AND_PORT = /^[a-z\d.-]+:\d{2,5}$/;
const URL_START = /^[a-z][a-z0-9+.:-]{0,32}:\/\//i;
const WORD = /^(?:(?:[a-z]{0,14}(?:[A-Z][a-z]{1,14})*|[A-Z]{1,14})\d?|[a-zA-Z]{0,4}\d{2,4})$/;
const SHORTEST_INVENTED_LENGTH = 8;
const SHORTEST_RANDOM_LENGTH = 24;
/** In a random text, about two of three characters differ in their class from the one before. */
const LEAST_SHARE_OF_CHANGES = 0.45;

type Certainty = "certain" | "possible" | "unknown" | "harmless";

/** @param name is that of a variable, an option, a parameter or a key of a file, in any spelling */
export function isCredential(name: string, value: string): boolean {
  if (value === "" || SWITCH.test(value) || PATH.test(value) || URL_START.test(value)) return false;
  if (SHORT_PATH.test(value) && !/pass/i.test(name)) return false;
  if (!ANY_WORD.test(name) && !looksRandom(value)) return false;
  const certainty = certaintyOf(name);
  if (certainty === "possible") return looksInvented(value);
  return certainty === "unknown" ? looksRandom(value) : certainty === "certain";
}

/** Returns whether an option with this name is followed by a credential, and not by the next argument. */
export function namesCredential(name: string): boolean {
  return ANY_WORD.test(name) && ["certain", "possible"].includes(certaintyOf(name));
}

function certaintyOf(name: string): Certainty {
  const words = name
    .replaceAll(/([a-z])([A-Z])/g, "$1 $2")
    .toLowerCase()
    .split(/[^a-z]+/)
    .filter((word) => word !== "");
  const index = words.findLastIndex((word) => PASSWORD.test(word) || SECRET.test(word) || AMBIGUOUS.test(word));
  const [word = "", ...later] = words.slice(Math.max(index, 0));
  const phrase = words.join(" ");
  const last = words.at(-1) ?? "";
  if (index === -1) return PUBLIC.test(phrase) || PROPERTIES.has(last) || HOLDERS.has(last) ? "harmless" : "unknown";
  // Vault calls its credentials `SECRET_ID` and `TOKEN_ID`.
  if (/(?:secret|token) id$/.test(phrase)) return "possible";
  if (later[0] !== "for" && later.some((each) => PROPERTIES.has(each))) return "harmless";
  // `--no-password` is a switch, and `proxy_pass` names a server.
  if (/^(?:no|ask|skip|without|prompt|use|enable|disable) |^(?:proxy|fastcgi|uwsgi|grpc) pass$/.test(phrase))
    return "harmless";
  if (later[0] !== "for" && later.some((each) => HOLDERS.has(each))) return "possible";
  if (PASSWORD.test(word)) return "certain";
  if (SECRET.test(word)) return later.length === 0 || word !== "token" ? "certain" : "possible";
  if (PUBLIC.test(phrase)) return "harmless";
  const isSecretKey = word === "key" && index > 0 && !HARMLESS_KEY.test(words[index - 1] ?? "");
  return isSecretKey || phrase.endsWith("erlang cookie") ? "certain" : "possible";
}

/** Names and settings are words with separators, and perhaps a small number: `customer_id`, `oauth2`, `eu-west-1`. */
export function looksInvented(value: string): boolean {
  if (value.length < SHORTEST_INVENTED_LENGTH || /\s/.test(value) || HOST_AND_PORT.test(value)) return false;
  return !value.split(/[-_.:/,]|=(?=[a-z])/).every((part) => WORD.test(part));
}

/** Hashes and UUIDs have letters of one case, and the names of classes change their case less often. */
function looksRandom(value: string): boolean {
  if (value.length < SHORTEST_RANDOM_LENGTH || !/^[\w+/-]+={0,2}$/.test(value)) return false;
  const runs = value.match(/[a-z]+|[A-Z]+|\d+/g) ?? [];
  return (
    /[a-z]/.test(value) &&
    /[A-Z]/.test(value) &&
    /\d/.test(value) &&
    runs.length > value.length * LEAST_SHARE_OF_CHANGES
  );
}
