/** What the terminal's frame sends to its page. The page sends it output, or "focus". */
import type { TerminalRequest } from "../../terminal-protocol.ts";

export type FrameMessage =
  /** The first message is the size. */
  | Exclude<TerminalRequest, { readonly type: "open" }>
  | { readonly type: "input"; readonly data: Uint8Array<ArrayBuffer> }
  /** The user wants the keyboard back. */
  | { readonly type: "leave" };
