/** A shell in the guest, or its serial console. The page passes bytes between the server and the terminal's frame. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Vm } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError, type ErrorCode } from "#base/errors.ts";
import {
  MAXIMUM_INPUT_BYTES,
  TERMINAL_PATH,
  TERMINAL_PROTOCOL,
  type TerminalEnd,
  type TerminalKind,
  type TerminalRequest,
} from "../../terminal-protocol.ts";
import { sessionKey } from "../data/session.ts";
import { Failure, Section } from "../parts/parts.tsx";
import type { FrameMessage } from "../terminal-frame/frame-messages.ts";

const kinds = [
  ["shell", "Open a shell"],
  ["serial", "Open the serial console"],
] as const;
const notes: Readonly<Record<TerminalKind, string>> = {
  shell: "The shell ends when you leave this VM's pages.",
  serial: "Press Enter if the guest shows nothing.",
};
const LOST: TerminalEnd = {
  type: "failed",
  code: "NODE_UNREACHABLE",
  message: "the terminal has no connection to the console's server",
  hint: "Check that `blixard ui` still runs, and close terminals that you do not need.",
};

interface Session {
  readonly kind: TerminalKind;
  readonly number: number;
  readonly end?: TerminalEnd;
}

export function VmTerminal({ vm }: { readonly vm: Vm }) {
  const [session, setSession] = useState<Session>();
  const [isForReader, setForReader] = useState(false);
  const firstButton = useRef<HTMLButtonElement>(null);
  const isOpen = session !== undefined && session.end === undefined;
  const buttons = isOpen ? [[undefined, "Close the terminal"] as const] : kinds;
  const leave = (): void => firstButton.current?.focus();
  const onEnd = (end: TerminalEnd): void => setSession((last) => last && { ...last, end });
  return (
    <Section
      title="Terminal"
      aside={
        <div class="actions">
          {buttons.map(([kind, title], index) => (
            <button
              key={index}
              ref={index === 0 ? firstButton : null}
              type="button"
              class={kind === "shell" ? "primary" : ""}
              onClick={() => setSession(kind && { kind, number: (session?.number ?? 0) + 1 })}
            >
              {title}
            </button>
          ))}
        </div>
      }
    >
      {session?.end === undefined ? null : <Ending end={session.end} />}
      {session === undefined ? (
        <>
          <p class="muted">
            A shell needs Blixard's guest agent, but no network and no SSH key. The serial console also works while the
            guest boots. Both are recorded in the audit log.
          </p>
          <label>
            <input type="checkbox" checked={isForReader} onChange={() => setForReader(!isForReader)} /> I use a screen
            reader
          </label>
        </>
      ) : (
        <>
          <Screen
            key={session.number}
            vm={vm}
            kind={session.kind}
            isForReader={isForReader}
            onEnd={onEnd}
            onLeave={leave}
          />
          <p class="muted small">
            {notes[session.kind]} <kbd>Ctrl ]</kbd> or <kbd>Shift F6</kbd> moves the keyboard out of the terminal.
          </p>
        </>
      )}
    </Section>
  );
}

function Ending({ end }: { readonly end: TerminalEnd }) {
  const box = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    // The focus avoids the buttons, which the next keys of somebody who is still typing would press.
    if (document.activeElement instanceof HTMLIFrameElement) box.current?.focus();
  }, []);
  return (
    <div ref={box} tabIndex={-1}>
      {end.type === "failed" ? (
        <Failure error={new BlixardError(end.code as ErrorCode, end.message, { hint: end.hint })} />
      ) : (
        <p class="notice" role="status">
          {end.exitCode === undefined
            ? "The console has ended."
            : `The shell has ended with exit code ${end.exitCode}.`}
        </p>
      )}
    </div>
  );
}

interface ScreenProps {
  readonly vm: Vm;
  readonly kind: TerminalKind;
  readonly isForReader: boolean;
  readonly onEnd: (end: TerminalEnd) => void;
  readonly onLeave: () => void;
}

function Screen(props: ScreenProps) {
  const frame = useRef<HTMLIFrameElement>(null);
  // The frame keeps its one connection, whatever happens to the VM meanwhile.
  const first = useRef(props);
  useLayoutEffect(() => {
    const closed = new AbortController();
    if (frame.current !== null) connect(frame.current, first.current, closed.signal);
    return () => closed.abort();
  }, []);
  const address = `/terminal.html${props.isForReader ? "?reader" : ""}`;
  return (
    <iframe ref={frame} class="terminal" title={`Terminal of ${props.vm.name}`} sandbox="allow-scripts" src={address} />
  );
}

function connect(frame: HTMLIFrameElement, { vm, kind, onEnd, onLeave }: ScreenProps, signal: AbortSignal): void {
  let socket: WebSocket | undefined;
  let end = LOST;
  // The frame has no origin that could be named.
  const toFrame = (message: Uint8Array | "focus"): void => frame.contentWindow?.postMessage(message, "*");
  const send = (message: TerminalRequest | Uint8Array<ArrayBuffer>): void => {
    if (socket?.readyState === WebSocket.OPEN)
      socket.send(message instanceof Uint8Array ? message : JSON.stringify(message));
  };

  let size = { columns: 0, rows: 0 };
  function open(): WebSocket {
    const opened = new WebSocket(`ws://${location.host}${TERMINAL_PATH}`, [TERMINAL_PROTOCOL, sessionKey()]);
    opened.binaryType = "arraybuffer";
    const onOpen = (): void => {
      send({ type: "open", kind, vm: vm.id, project: vm.project, ...size });
      frame.focus();
      toFrame("focus");
    };
    const onMessage = ({ data }: MessageEvent<ArrayBuffer | string>): void => {
      if (typeof data === "string") end = JSON.parse(data) as TerminalEnd;
      else toFrame(new Uint8Array(data));
    };
    opened.addEventListener("open", onOpen, { signal });
    opened.addEventListener("message", onMessage, { signal });
    opened.addEventListener("close", () => onEnd(end), { signal });
    signal.addEventListener("abort", () => opened.close());
    return opened;
  }

  function fromFrame({ source, data: message }: MessageEvent<FrameMessage>): void {
    if (source !== frame.contentWindow) return;
    switch (message.type) {
      case "input":
        for (let start = 0; start < message.data.length; start += MAXIMUM_INPUT_BYTES)
          send(message.data.subarray(start, start + MAXIMUM_INPUT_BYTES));
        return;
      case "resize":
        size = { columns: message.columns, rows: message.rows };
        socket ??= open();
        return send(message);
      case "shown":
        return send(message);
      case "leave":
        return onLeave();
    }
  }
  addEventListener("message", fromFrame, { signal });
}
