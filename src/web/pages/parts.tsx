/** Small parts that several pages use. */
import { type ComponentChildren, createContext } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { type BlixardError, causeChain } from "#base/errors.ts";
import { timeAgo, timeFor } from "#view/relative-time.ts";
import { timestampMs, timestampText } from "#view/time.ts";

const CLOCK_INTERVAL_MS = 10_000;
const COPIED_MS = 1_500;

const Now = createContext(0);

/** All relative times change together. */
export function Clock({ children }: { readonly children: ComponentChildren }) {
  const [nowMs, setNow] = useState(Date.now());
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), CLOCK_INTERVAL_MS);
    return () => clearInterval(timer);
  }, []);
  return <Now.Provider value={nowMs}>{children}</Now.Provider>;
}

/** `3 h ago`, or `for 3 h`. The tooltip has the exact time. */
export function Time({
  at,
  isDuration = false,
}: {
  readonly at: Timestamp | undefined;
  readonly isDuration?: boolean;
}) {
  // The clock may be a few seconds old, and nothing here is in the future by that little.
  const nowMs = Math.max(useContext(Now), Date.now() - CLOCK_INTERVAL_MS);
  const timeMs = timestampMs(at);
  if (timeMs === undefined) return null;
  return (
    <time dateTime={timestampText(at)} title={timestampText(at)}>
      {(isDuration ? timeFor : timeAgo)(timeMs, nowMs)}
    </time>
  );
}

/** `running` with a mark in its colour. */
export function StateMark({ state, kind }: { readonly state: string; readonly kind?: string }) {
  return (
    <span class="state" data-state={kind ?? state}>
      {state}
    </span>
  );
}

/** Rows of a `<dl>`, without those that have no value. */
export function PropertyRows({
  of: properties,
}: {
  readonly of: readonly (readonly [title: string, value: string])[];
}) {
  return properties
    .filter(([, value]) => value !== "")
    .map(([title, value]) => (
      <div key={`${title} ${value}`}>
        <dt>{title}</dt>
        <dd>{value}</dd>
      </div>
    ));
}

/** A command to run in a terminal. */
export function CommandLine({ children: command }: { readonly children: string }) {
  const [isCopied, setCopied] = useState(false);
  const copy = async (): Promise<void> => {
    await navigator.clipboard.writeText(command);
    setCopied(true);
    setTimeout(() => setCopied(false), COPIED_MS);
  };
  return (
    <span class="command">
      <code>{command}</code>
      <button type="button" class="quiet" aria-label={`Copy: ${command}`} onClick={() => void copy()}>
        {isCopied ? "Copied" : "Copy"}
      </button>
    </span>
  );
}

/** Text of the node, in which backticks enclose commands. */
export function Sentence({ text }: { readonly text: string }) {
  return (
    <>{text.split(/`([^`]+)`/).map((part, index) => (index % 2 === 1 ? <code key={index}>{part}</code> : part))}</>
  );
}

interface FailureProps {
  readonly error: BlixardError;
  readonly onClose?: () => void;
  readonly children?: ComponentChildren;
}

/** An error as the CLI shows it: what, why, what next. */
export function Failure({ error, onClose, children }: FailureProps) {
  return (
    <div class="notice" data-kind="failure" role="alert">
      <p>
        <strong>
          <Sentence text={error.message} />
        </strong>{" "}
        <code>{error.code}</code>
      </p>
      {causeChain(error)
        .slice(1)
        .map((cause) => (
          <p key={cause}>Caused by: {cause}</p>
        ))}
      {error.hint === undefined ? null : (
        <p>
          <Sentence text={error.hint} />
        </p>
      )}
      {children}
      {onClose === undefined ? null : (
        <button type="button" class="quiet" onClick={onClose}>
          Close
        </button>
      )}
    </div>
  );
}

/** An error of a page that still has data. */
export function Outdated({ error }: { readonly error: BlixardError }) {
  return (
    <Failure error={error}>
      <p>This page shows what was known before. It continues by itself.</p>
    </Failure>
  );
}

interface SectionProps {
  readonly title: string;
  readonly children: ComponentChildren;
  /** Beside the title. */
  readonly aside?: ComponentChildren;
  readonly id?: string;
}

export function Section({ title, children, aside, id }: SectionProps) {
  return (
    <section id={id} aria-label={title}>
      <header>
        <h2>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  );
}

export function Loading() {
  return (
    <p class="loading" role="status">
      Loading…
    </p>
  );
}

/** How much of something is used. */
export function Usage({ used, total, text }: { readonly used: number; readonly total: number; readonly text: string }) {
  const share = total === 0 ? 0 : Math.min(1, used / total);
  return (
    <span class="usage" data-full={share >= 0.9}>
      {text}
      <span aria-hidden="true">
        <span style={{ width: `${share * 100}%` }} />
      </span>
    </span>
  );
}
