/** Declares the messages from the terminal's frame to its page. The page sends the frame output, or "focus". */
import type { TerminalRequest } from "../../terminal-protocol.ts";

export type FrameMessage =
  /** The first message is the size. */
  | Exclude<TerminalRequest, { readonly type: "open" }>
  | { readonly type: "input"; readonly data: Uint8Array<ArrayBuffer> }
  /** The user wants the keyboard back. */
  | { readonly type: "leave" };
