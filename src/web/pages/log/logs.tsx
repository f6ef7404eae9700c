/** The last lines of groups, jobs, services or VMs, now or at a time in the past. New lines are added as they are written. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { LogEntry } from "#gen/api/blixard/v1/log_pb.ts";
import { logOrigins, logQueryLimits } from "#model/log/log-query.ts";
import { FOLLOW_INTERVAL_MS, type LogLines, readNews, type ReadPage } from "#view/log/log-pages.ts";
import { attributesText, describeLacks, entryText, entryTimeMs, inTimeOrder } from "#view/log/log-texts.ts";
import { tracePath } from "#view/paths.ts";
import { timestampText } from "#view/time.ts";
import { optionalTimeToMessage } from "#wire/common-codec.ts";
import { commandInProject, parameterOf, setParameters } from "../data/address.ts";
import { usePolled, useSettled } from "../data/live-data.ts";
import { toFailure } from "../data/node-calls.ts";
import { Link } from "../parts/link.tsx";
import { CommandLine, LoadFailure, Section, Select, Warnings } from "../parts/parts.tsx";
import { periodInAddress, PeriodPicker, timesOf } from "../parts/period-picker.tsx";

interface LogsProps {
  /** For example `group/web`. The lines of several are shown together. */
  readonly source: string | readonly string[];
  /** The page is about this version of a group, or this run of a job. */
  readonly version?: number;
}

type Choice = ReturnType<typeof readChoice>;

const LINES = 500;
/** A node that did not answer may return. */
const PAST_INTERVAL_MS = 30_000;
const severities = [
  ["", "Any severity"],
  ["warn", "Warnings and errors"],
  ["error", "Errors"],
] as const;
const times = [
  ["", "Any time"],
  ["5m", "Last 5 minutes"],
  ["1h", "Last hour"],
  ["24h", "Last day"],
] as const;
const TIME_FORMAT = new Intl.DateTimeFormat(undefined, {
  ...{ month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", second: "2-digit" },
  ...{ fractionalSecondDigits: 3, hourCycle: "h23" },
} as const);

/** The fields are named after the options of `blixard logs`. */
function readChoice(text: string, version: number | undefined) {
  const isTrace = /^[\da-f]{32}$/i.test(text);
  return {
    search: isTrace ? "" : text,
    trace: isTrace ? text : "",
    severity: severities.find(([word]) => word === parameterOf("log-severity"))?.[0] ?? "",
    ...periodInAddress("log-"),
    version: version?.toString() ?? /^\d{1,9}$/.exec(parameterOf("log-version"))?.[0] ?? "",
    kernel: parameterOf("log-kernel") !== "",
  };
}

export function Logs({ source, version }: LogsProps) {
  const text = parameterOf("log-search");
  const choice = readChoice(useSettled(text.trim()), version);
  const sources = [source].flat();
  const [first = "", second] = sources;
  const lines = useLines(sources, choice);
  const change = (name: keyof Choice) => (value: string) => setParameters({ [`log-${name}`]: value });
  const versionTitle = first.startsWith("job/") ? "Run" : "Version";
  const options = Object.entries(choice).flatMap(([name, value]) => {
    const option = `--${name === "version" ? versionTitle.toLowerCase() : name}`;
    return value === true ? option : value === false || value === "" ? [] : `${option}=${value}`;
  });
  return (
    <Section title="Logs">
      <form class="filters" role="search" aria-label="Logs" onSubmit={(event) => event.preventDefault()}>
        <input
          type="search"
          aria-label="Search logs"
          maxLength={logQueryLimits.searchLength}
          placeholder="Text or trace ID"
          value={text}
          onInput={({ currentTarget }) => change("search")(currentTarget.value)}
        />
        <Select label="Severity" choices={severities} chosen={choice.severity} onChoose={change("severity")} />
        <PeriodPicker label="Time of lines" choices={times} prefix="log-" />
        {version === undefined && second === undefined && !first.startsWith("vm/") && (
          <input
            type="text"
            inputMode="numeric"
            size={7}
            aria-label={versionTitle}
            placeholder={versionTitle}
            value={choice.version}
            onInput={({ currentTarget }) => change("version")(currentTarget.value)}
          />
        )}
        <label>
          <input
            type="checkbox"
            checked={choice.kernel}
            onChange={() => change("kernel")(choice.kernel ? "" : "yes")}
          />{" "}
          Kernel and boot
        </label>
      </form>
      <LoadFailure of={lines} />
      <Warnings of={lines.value?.lacks ?? []} />
      {lines.value === undefined && lines.failure !== undefined ? null : <Lines entries={lines.value?.entries} />}
      {lines.value?.entries.length === LINES && (
        <>
          <p class="muted">These are the last {LINES} lines. To get all of them:</p>
          {sources.map((name) => (
            <CommandLine key={name}>{commandInProject("logs", name, ...options)}</CommandLine>
          ))}
        </>
      )}
    </Section>
  );
}

function useLines(names: readonly string[], choice: Choice) {
  const key = JSON.stringify([names, choice]);
  const known = useRef<{ readonly key: string; readonly all: readonly (LogLines | undefined)[] }>(null);
  return usePolled(
    async ({ logs }, call) => {
      const { search, trace: traceId, severity } = choice;
      const { startMs, endMs } = timesOf(choice);
      const filter = {
        ...{ search, traceId, severity, version: Number(choice.version) },
        since: optionalTimeToMessage(startMs),
        until: optionalTimeToMessage(endMs),
        origins: choice.kernel ? [...logOrigins] : [],
      };
      const lacks = new Set<string>();
      async function read(name: string, index: number): Promise<LogLines | undefined> {
        const readPage: ReadPage = async (wanted) => {
          const page = await logs.readLogs({ ...wanted, name, filter }, call);
          for (const lack of describeLacks(page)) lacks.add(lack);
          return page;
        };
        try {
          return await readNews(readPage, known.current?.key === key ? known.current.all[index] : undefined, LINES);
        } catch (error) {
          // A trace may outlive the log of one of its VMs.
          if (names.length === 1 || !toFailure(error).code.endsWith("_NOT_FOUND")) throw error;
          lacks.add(`The nodes have no log of ${name}.`);
          return undefined;
        }
      }
      const all = await Promise.all(names.map(read));
      known.current = { key, all };
      return { entries: inTimeOrder(all.flatMap((lines) => lines?.entries ?? [])).slice(-LINES), lacks: [...lacks] };
    },
    { key, intervalMs: choice.until === "" ? FOLLOW_INTERVAL_MS : PAST_INTERVAL_MS },
  );
}

/** The lines stand still while the reader has scrolled up. */
export function Lines({ entries }: { readonly entries: readonly LogEntry[] | undefined }) {
  const box = useRef<HTMLDivElement>(null);
  const [held, setHeld] = useState<readonly LogEntry[]>();
  const shown = entries && (held ?? entries);
  useLayoutEffect(() => {
    if (shown === undefined) setHeld(undefined);
    if (held === undefined && box.current !== null) box.current.scrollTop = box.current.scrollHeight;
  }, [shown]);
  const onScroll = ({ currentTarget }: { readonly currentTarget: Element }): void => {
    const { scrollHeight, scrollTop, clientHeight } = currentTarget;
    setHeld(scrollHeight - scrollTop - clientHeight < 20 ? undefined : shown);
  };
  return (
    <div ref={box} class="log lines" role="log" aria-live="off" aria-label="Lines" tabIndex={0} onScroll={onScroll}>
      {shown === undefined ? "Loading…" : shown.length === 0 ? "No lines were found." : null}
      {shown?.map((entry) => (
        <Line key={entry} entry={entry} />
      ))}
    </div>
  );
}

function Line({ entry }: { readonly entry: LogEntry }) {
  const time = timestampText(entry.time);
  return (
    <p data-severity={entry.severity}>
      <time dateTime={time}>{TIME_FORMAT.format(entryTimeMs(entry))}</time>
      <b>{entry.vmName}</b>
      <span>
        {entryText(entry)} {entry.traceId !== "" && <Link href={tracePath(entry.traceId)}>trace</Link>}{" "}
        <small>{attributesText(entry)}</small>
      </span>
    </p>
  );
}
