/** Sets the headers that limit what the browser lets the console's files do. */

const common = {
  "cross-origin-opener-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
  "cache-control": "no-store",
};

/** No text becomes code, and nothing is sent elsewhere. */
const NO_ESCAPE = "base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const ofPages = {
  ...common,
  // Nothing from elsewhere, and nothing inline.
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; frame-src 'self'; " +
    `frame-ancestors 'none'; ${NO_ESCAPE}`,
  "cross-origin-resource-policy": "same-origin",
};

/**
 * The terminal interprets what guests send, and xterm.js needs inline styles. So it runs in a sandbox: a frame without
 * an origin, which cannot read the session's key, connect anywhere, or open a window.
 */
const ofTerminal = {
  ...common,
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; sandbox allow-scripts; " +
    `frame-ancestors 'self'; ${NO_ESCAPE}`,
  // For the frame, even its own files come from another origin.
  "cross-origin-resource-policy": "cross-origin",
};

const TERMINAL_FILES = new Set(["/terminal.html", "/terminal.js", "/terminal.css"]);

export function headersOf(path: string): Readonly<Record<string, string>> {
  return TERMINAL_FILES.has(path) ? ofTerminal : ofPages;
}
