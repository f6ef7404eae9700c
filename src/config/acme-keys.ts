/** The keys of `[acme]`. They belong to the operator, because the leader connects to this server from inside the site. */
import { optional, withDefault } from "./schema-types.ts";
import { boolean, duration, integer, pemFile, secretText, text } from "./value-kinds.ts";

export const DEFAULT_ORDERS_PER_HOUR = 20;

export const acmeKeys = {
  agree_to_terms: withDefault(
    boolean,
    false,
    "You agree to the authority's terms of service. Nothing is ordered without this.",
  ),
  directory_url: withDefault(
    text({ pattern: /^https:\/\/[^\s/@]+(?:\/\S*)?$/, expectation: "a URL with https:// and without credentials" }),
    "https://acme-v02.api.letsencrypt.org/directory",
    "The directory of the authority's ACME server.",
  ),
  email: optional(
    text({ maximumLength: 254, pattern: /^[^\s@,]+@[^\s@,]+$/, expectation: "an e-mail address" }),
    "The authority can reach you at this address. Some authorities require one.",
  ),
  ca_file: optional(
    pemFile,
    "Authorities to trust for the connection to the ACME server, besides those of the system.",
  ),
  eab_key_id: optional(text(), "The key ID for external account binding, if the authority requires that."),
  eab_hmac_key: optional(secretText, "The HMAC key for external account binding, in base64url."),
  order_timeout: withDefault(
    duration({ minimumMs: 1000, maximumMs: 3_600_000 }),
    300_000,
    "An order that takes longer is given up, and is tried again later.",
  ),
  orders_per_hour: withDefault(
    integer({ minimum: 1, maximum: 10_000 }),
    DEFAULT_ORDERS_PER_HOUR,
    "Each project may begin this many orders in an hour, because all projects share the authority's limits. Regular renewals do not count.",
  ),
} as const;
