/**
 * A terminal between a page and the console's server. Browsers can stream in both directions only over a WebSocket.
 * Binary messages are the terminal's input and output, and text messages are the JSON below.
 *
 * A browser reads a WebSocket as fast as it can, and keeps what the page has not handled. So the page confirms what it
 * has shown, and the server sends only a little ahead.
 */

export const TERMINAL_PATH = "/terminal";
/** The first subprotocol. The second is the session's key, because a page cannot set headers for a WebSocket. */
export const TERMINAL_PROTOCOL = "blixard-terminal";
/** The limit for one message. Calls to the node take no more. */
export const MAXIMUM_INPUT_BYTES = 32 * 1024;

export type TerminalKind = "shell" | "serial";

export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

export type TerminalRequest =
  /** Always the first message. */
  | ({
      readonly type: "open";
      readonly kind: TerminalKind;
      readonly vm: string;
      readonly project: string;
    } & TerminalSize)
  | ({ readonly type: "resize" } & TerminalSize)
  | { readonly type: "shown"; readonly bytes: number };

/** The last message. */
export type TerminalEnd =
  /** A serial console has no exit code. */
  | { readonly type: "ended"; readonly exitCode?: number }
  | { readonly type: "failed"; readonly code: string; readonly message: string; readonly hint?: string | undefined };
