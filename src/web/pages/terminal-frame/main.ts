/**
 * The terminal emulator. It interprets what a guest sends, so it runs in a sandbox, and can only talk to the page around
 * it. It has no additions for the clipboard, links or images, so their escape sequences do nothing.
 *
 * xterm.js needs inline styles, and the frame keeps that exception out of the policy of the other pages.
 */
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import type { FrameMessage } from "./frame-messages.ts";

const SCROLLBACK_LINES = 5_000;
/** Sets a link. A guest could show one address and open another. */
const OSC_HYPERLINK = 8;

const send = (message: FrameMessage): void => parent.postMessage(message, location.origin);

const terminal = new Terminal({
  fontFamily: 'ui-monospace, "SF Mono", "Cascadia Mono", "DejaVu Sans Mono", Menlo, monospace',
  fontSize: 13,
  scrollback: SCROLLBACK_LINES,
  minimumContrastRatio: 4.5,
  screenReaderMode: new URLSearchParams(location.search).has("reader"),
  theme: { background: "#0d1117", foreground: "#dfe4ea" },
});
const fit = new FitAddon();
terminal.loadAddon(fit);
terminal.parser.registerOscHandler(OSC_HYPERLINK, () => true);
terminal.open(document.body);
fit.fit();
send({ type: "resize", columns: terminal.cols, rows: terminal.rows });

terminal.onResize(({ cols, rows }) => send({ type: "resize", columns: cols, rows }));
terminal.onData((text) => send({ type: "input", data: new TextEncoder().encode(text) }));
terminal.onBinary((text) => send({ type: "input", data: Uint8Array.from(text, (byte) => byte.charCodeAt(0)) }));
terminal.attachCustomKeyEventHandler((event) => {
  // The guest gets Tab and Escape, so another key must lead out. Not every keyboard has that of `vm console`.
  const leaves = (event.ctrlKey && event.key === "]") || (event.shiftKey && event.key === "F6");
  if (!leaves) return true;
  event.preventDefault();
  if (event.type === "keydown") send({ type: "leave" });
  return false;
});
// A frame that is hidden has no size. The guest keeps the last one.
new ResizeObserver(() => innerWidth > 0 && fit.fit()).observe(document.body);
addEventListener("message", ({ source, data }: MessageEvent<Uint8Array | "focus">) => {
  if (source !== parent) return;
  if (data === "focus") terminal.focus();
  else terminal.write(data, () => send({ type: "shown", bytes: data.length }));
});
