/** Lets the viewer choose a period, which the address keeps. A link has its times in UTC, and the inputs in the viewer's zone. */
import { localTimeText, type OpenPeriod, parseTypedTime, resolvePeriod } from "#view/typed-time.ts";
import { parameterOf, setParameters } from "../data/address.ts";
import { Select } from "./parts.tsx";

interface PeriodPickerProps {
  readonly label: string;
  /** Each has an age, or is empty for the default. */
  readonly choices: readonly (readonly [age: string, title: string])[];
  /** The parameters are `since` and `until` with this before them. */
  readonly prefix?: string;
  /** A change removes these parameters, such as the page of a list. */
  readonly resets?: Readonly<Record<string, "">>;
}

export interface ChosenPeriod {
  /** The texts are empty unless they are times. */
  readonly since: string;
  readonly until: string;
}

const OTHER = "other";
const FIRST_LENGTH_MS = 3_600_000;

export function periodInAddress(prefix = ""): ChosenPeriod {
  const [since = "", until = ""] = ["since", "until"]
    .map((name) => parameterOf(prefix + name))
    .map((text) => (parseTypedTime(text) === undefined ? "" : text));
  return { since, until };
}

export function timesOf({ since, until }: ChosenPeriod): OpenPeriod {
  return resolvePeriod({ since: parseTypedTime(since), until: parseTypedTime(until) }, Date.now());
}

export function PeriodPicker({ label, choices, prefix = "", resets = {} }: PeriodPickerProps) {
  const chosen = periodInAddress(prefix);
  const isListed = chosen.until === "" && choices.some(([age]) => age === chosen.since);
  const { startMs, endMs } = timesOf(chosen);
  const change = (texts: Partial<ChosenPeriod>): void =>
    setParameters({
      ...Object.fromEntries(Object.entries(texts).map(([name, text]) => [prefix + name, text])),
      ...resets,
    });
  const textOf = (timeMs: number): string => new Date(Math.floor(timeMs / 1000) * 1000).toISOString();
  const choose = (age: string): void =>
    change(
      age === OTHER
        ? { since: textOf(startMs ?? Date.now() - FIRST_LENGTH_MS), until: textOf(Date.now()) }
        : { since: age, until: "" },
    );
  const input = (name: keyof ChosenPeriod, title: string, timeMs: number | undefined) => (
    <label>
      {title}{" "}
      <input
        type="datetime-local"
        step={1}
        value={timeMs === undefined ? "" : localTimeText(timeMs).replace(" ", "T")}
        onChange={({ currentTarget: { value } }) => {
          // An input has no value while a part of it is missing.
          const time = parseTypedTime(value)?.(0);
          if (time !== undefined) change({ [name]: textOf(time.startMs) });
        }}
      />
    </label>
  );
  return (
    <>
      <Select
        label={label}
        choices={[...choices, [OTHER, "From … to …"]]}
        chosen={isListed ? chosen.since : OTHER}
        onChoose={choose}
      />
      {isListed ? null : (
        <>
          {input("since", "From", startMs)}
          {input("until", "to", endMs)}
        </>
      )}
    </>
  );
}
