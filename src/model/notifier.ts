/** The formats of notifiers, how fast each may send, and how much a notifier keeps. Pure. */

export const notifierFormats = ["webhook", "slack", "discord", "telegram", "ntfy", "mail", "ping"] as const;
export type NotifierFormat = (typeof notifierFormats)[number];

export const notifierLimits = {
  inProject: 16,
  recipients: 16,
  /** Later problems are reported when there is room again, if they still last. */
  waitingNotices: 50,
  openProblems: 500,
  /** When those two are used up, each project still has room for this many failures, and as many warnings. */
  reservedOfProject: 5,
} as const;

/** `blixard ui` listens here. The port is fixed, so that bookmarks and the links in messages work. */
export const CONSOLE_PORT = 7_099;

export const DEFAULT_PING_MS = 60_000;

export const SIGNING_KEY = { prefix: "whsec_", minimumBytes: 24, maximumBytes: 64 } as const;

/**
 * The shortest time between two messages. Slack allows one in a second, Discord 30 in a minute for a channel, Telegram 20
 * in a minute for a group, and ntfy one in five seconds.
 */
export const messageGapsMs: Readonly<Record<Exclude<NotifierFormat, "ping">, number>> = {
  webhook: 100,
  slack: 1_000,
  discord: 2_000,
  telegram: 3_000,
  ntfy: 5_000,
  mail: 1_000,
};

const FORMATS_OF_HOSTS: readonly (readonly [RegExp, NotifierFormat])[] = [
  [/^hooks\.slack(?:-gov)?\.com$/, "slack"],
  [/^(?:\w+\.)?discord(?:app)?\.com$/, "discord"],
  [/^api\.telegram\.org$/, "telegram"],
  [/^ntfy\./, "ntfy"],
  [/^hc-ping\.com$/, "ping"],
];

/** Returns the chosen format, or else the one that the address suggests. */
export function formatOf({ format, url }: { readonly format: string; readonly url: string }): NotifierFormat {
  const chosen = notifierFormats.find((each) => each === format);
  if (chosen !== undefined) return chosen;
  const { protocol = "", hostname = "" } = URL.parse(url) ?? {};
  if (protocol.startsWith("smtp")) return "mail";
  return FORMATS_OF_HOSTS.find(([pattern]) => pattern.test(hostname))?.[1] ?? "webhook";
}

/** Returns the key in Base64. */
export function withoutKeyPrefix(signingKey: string): string {
  return signingKey.startsWith(SIGNING_KEY.prefix) ? signingKey.slice(SIGNING_KEY.prefix.length) : signingKey;
}
