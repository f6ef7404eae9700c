/** Small parts that several pages use. */
import { type ComponentChildren, createContext, Fragment } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { type BlixardError, causeChain } from "#base/errors.ts";
import { pathOfCommand } from "#view/command-paths.ts";
import { tracePath } from "#view/paths.ts";
import type { Property } from "#view/property.ts";
import { timeAgo, timeFor } from "#view/relative-time.ts";
import { timestampMs, timestampText } from "#view/time.ts";
import { localTimeText, zoneText } from "#view/typed-time.ts";
import type { Loading } from "../data/live-data.ts";
import { Link } from "./link.tsx";

const CLOCK_INTERVAL_MS = 10_000;
const COPIED_MS = 1_500;
const LONGEST_WHOLE_WORD = 28;

/** Trace IDs begin with a time, so their ends differ most. */
const SHORT_ID_LENGTH = 8;
const SPECIAL_PART = /(`[^`]+`|\btrace [0-9a-f]{32}\b|\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z)/;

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

interface TimeProps {
  readonly at: Timestamp | undefined;
  readonly isDuration?: boolean;
}

/** `3 h ago`, or `for 3 h`. The tooltip has the exact time, in the viewer's zone. */
export function Time({ at, isDuration = false }: TimeProps) {
  // The clock may be a few seconds old, and nothing here is in the future by that little.
  const nowMs = Math.max(useContext(Now), Date.now() - CLOCK_INTERVAL_MS);
  const timeMs = timestampMs(at);
  if (timeMs === undefined) return null;
  return (
    <time dateTime={timestampText(at)} title={timestampText(at) && `${localTimeText(timeMs)} (${zoneText(timeMs)})`}>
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

export function Properties({ of: properties }: { readonly of: readonly Property[] }) {
  return (
    <dl>
      {properties
        .filter(([, value]) => value !== "")
        .map(([title, value, path], index) => (
          <Fragment key={index}>
            {title === "" ? null : <dt>{title}</dt>}
            <dd>{path === undefined ? <Sentence text={value} /> : <LinkedValue value={value} path={path} />}</dd>
          </Fragment>
        ))}
    </dl>
  );
}

function LinkedValue({ value, path }: { readonly value: string; readonly path: string }) {
  const [name = ""] = value.split(/[ :]/, 1);
  return (
    <>
      <Link href={path}>{keepWords(name)}</Link>
      <Sentence text={value.slice(name.length)} />
    </>
  );
}

/** Shows what is wrong with the subject of a page. */
export function Warnings({
  of: texts,
  isFailure = false,
}: {
  readonly of: readonly string[];
  readonly isFailure?: boolean;
}) {
  return texts.map((text) => (
    <div key={text} class="notice" data-kind={isFailure ? "failure" : "warning"}>
      <Paragraph text={text} />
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
      <code>{keepWords(command)}</code>
      <button type="button" class="quiet" aria-label="Copy the command" onClick={() => void copy()}>
        {isCopied ? "Copied" : "Copy"}
      </button>
    </span>
  );
}

/** Text of the node, in which backticks enclose commands. Its times become local ones, and what has a page becomes a link. */
export function Sentence({ text }: { readonly text: string }) {
  return text.split(SPECIAL_PART).map((part, index) => {
    if (index % 2 === 0) return keepWords(part);
    if (part.startsWith("`")) return <NamedCommand key={index} command={part.slice(1, -1)} />;
    const traceId = part.slice("trace ".length);
    return part.startsWith("trace ") ? (
      <Link key={index} class="word" href={tracePath(traceId)}>
        trace {traceId.slice(-SHORT_ID_LENGTH)}
      </Link>
    ) : (
      <time key={index} class="word" dateTime={part} title={part}>
        {new Date(part).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" })}
      </time>
    );
  });
}

function NamedCommand({ command }: { readonly command: string }) {
  const path = pathOfCommand(command);
  const code = <code>{keepWords(command)}</code>;
  return path === undefined ? code : <Link href={path}>{code}</Link>;
}

export function Paragraph({ text, ...attributes }: { readonly text: string; readonly class?: string }) {
  return (
    <p {...attributes}>
      <Sentence text={text} />
    </p>
  );
}

/** Browsers would break `node-1` and dates after a hyphen. Only words that may not fit on a line are left to them. */
function keepWords(text: string): ComponentChildren {
  return text.split(/(\s+)/).map((word, index) =>
    word.includes("-") && word.length <= LONGEST_WHOLE_WORD ? (
      <span key={index} class="word">
        {word}
      </span>
    ) : (
      word
    ),
  );
}

interface FailureProps {
  readonly error: BlixardError;
  readonly children?: ComponentChildren;
}

/** An error as the CLI shows it: what, why, what next. */
export function Failure({ error, children }: FailureProps) {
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
      {error.hint === undefined ? null : <Paragraph text={error.hint} />}
      {children}
    </div>
  );
}

/** The frame shows it once, when the node does not answer at all. Every call then fails in the same way. */
export const FrameFailure = createContext<BlixardError | undefined>(undefined);

/** The node answers with old data, or not at all. Nothing on the page may then claim that all is well. */
export const IsOutdated = createContext(false);

export function LoadFailure({ of: { value, failure } }: { readonly of: Loading<unknown> }) {
  const shown = useContext(FrameFailure);
  if (failure === undefined || failure.code === shown?.code) return null;
  return (
    <Failure error={failure}>
      {value === undefined ? null : <p>This shows what was known before. It continues by itself.</p>}
    </Failure>
  );
}

interface LoadedProps<T> {
  readonly of: Loading<T>;
  readonly children: (value: T) => ComponentChildren;
}

/** Shows a value when it has arrived, and why it is missing or old. */
export function Loaded<T>({ of: loading, children }: LoadedProps<T>) {
  const { value, failure } = loading;
  return (
    <>
      <LoadFailure of={loading} />
      {value !== undefined ? children(value) : failure === undefined && <Waiting />}
    </>
  );
}

export function Waiting() {
  return (
    <p class="loading" role="status">
      Loading…
    </p>
  );
}

interface TitledProps {
  readonly title: string;
  readonly children?: ComponentChildren;
  /** This is shown beside the title. */
  readonly aside?: ComponentChildren;
}

/** The top of a page. Its children describe the subject. */
export function PageHeader({ title, children, aside }: TitledProps) {
  return (
    <header class="subject">
      <div>
        <h1>{title}</h1>
        {children}
      </div>
      {aside === undefined ? null : <div class="actions">{aside}</div>}
    </header>
  );
}

export function Section({ title, children, aside }: TitledProps) {
  return (
    <section aria-label={title}>
      <header>
        <h2>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  );
}

export function Empty({ children }: { readonly children: ComponentChildren }) {
  return <div class="empty">{children}</div>;
}

/** An address can lead to a page that the navigation does not offer. */
export function NotAllowed({ what }: { readonly what: string }) {
  return <Empty>Your role does not let you {what}. An admin can change it.</Empty>;
}

interface BarProps {
  readonly amount: number;
  readonly total: number;
  /** `1.2 GiB of 4 GiB` */
  readonly text: string;
  /** A VM keeps what is reserved for it, even if it uses none of it. */
  readonly meaning: "used" | "reserved";
}

export function Bar({ amount, total, text, meaning }: BarProps) {
  const share = total === 0 ? 0 : Math.min(1, amount / total);
  return (
    <span class="bar" data-meaning={meaning} data-full={share >= 0.9}>
      {text} <span class="muted">{meaning}</span>
      <span class="gauge" aria-hidden="true">
        <span style={{ width: `${share * 100}%` }} />
      </span>
    </span>
  );
}

interface ChoicesProps<T> {
  readonly label: string;
  readonly choices: readonly (readonly [value: T, title: string])[];
  readonly chosen: T | undefined;
  readonly onChoose: (value: T) => void;
}

/** A few buttons, of which one is pressed. */
export function Choices<T>({ label, choices, chosen, onChoose }: ChoicesProps<T>) {
  return (
    <div class="choices" role="group" aria-label={label}>
      {choices.map(([value, title]) => (
        <button key={title} type="button" aria-pressed={value === chosen} onClick={() => onChoose(value)}>
          {title}
        </button>
      ))}
    </div>
  );
}

export function Select({ label, choices, chosen, onChoose }: ChoicesProps<string>) {
  return (
    <select aria-label={label} value={chosen} onChange={({ currentTarget }) => onChoose(currentTarget.value)}>
      {choices.map(([value, title]) => (
        <option key={value} value={value}>
          {title}
        </option>
      ))}
    </select>
  );
}
