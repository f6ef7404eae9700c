/**
 * Buttons that change something. They appear only for those who may use them, ask before something is lost, and end with
 * a result or with the reason why the node refuses.
 */
import type { DescMethod } from "@bufbuild/protobuf";
import type { ComponentChildren } from "preact";
import { useContext, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { BlixardError } from "#base/errors.ts";
import { useMay } from "../data/caller.ts";
import { type NodeCalls, toFailure, useCalls } from "../data/node-calls.ts";
import { CommandLine, Failure, Paragraph } from "./parts.tsx";
import { type Result, ShowResult } from "./results.tsx";

/** An input of the question that is not shown is empty. */
interface Answers {
  readonly name: string;
  readonly choice: string;
}

export interface Change {
  /** The rules of this method say who gets the button. */
  readonly method: DescMethod;
  /** See `May`. */
  readonly project?: string | undefined;
  /** `Stop web?` */
  readonly title: string;
  /** Undefined if nothing can be lost: then nobody is asked. */
  readonly consequence: string | undefined;
  /** Returns the command that does the same in a terminal. */
  readonly command: (name: string, choice: string) => string;
  /** The word on the button. */
  readonly answer: string;
  readonly isDangerous?: boolean;
  /** Asks for the name of what the change creates. */
  readonly nameLabel?: string;
  /** The command shows this until something is typed. Default: `NAME`. */
  readonly placeholder?: string;
  /** Asks for a name only when the node has refused the present one. */
  readonly otherNameLabel?: string;
  /** The first option is the default. */
  readonly choice?: { readonly label: string; readonly options: readonly (readonly [value: string, title: string])[] };
  /** Asks for a whole number instead of a name. */
  readonly range?: { readonly min: number; readonly max: number };
  /** It returns undefined only if the page itself reports the result. */
  readonly run: (calls: NodeCalls, request: Answers & { readonly operationId: string }) => Promise<Result | undefined>;
}

export interface Changes {
  readonly begin: (change: Change) => void;
  readonly isBusy: boolean;
  /** The question and the failure. It belongs to the page, because a button may disappear with its row. */
  readonly dialog: ComponentChildren;
}

export function useChanges(onDone: () => void = () => undefined): Changes {
  const calls = useCalls();
  const showResult = useContext(ShowResult);
  const [shown, setShown] = useState<{ readonly change: Change; readonly failure?: BlixardError }>();
  const [isBusy, setBusy] = useState(false);
  async function run(change: Change, answers: Answers): Promise<void> {
    if (isBusy) return;
    setBusy(true);
    try {
      const result = await change.run(calls, { operationId: crypto.randomUUID(), ...answers });
      setShown(undefined);
      if (result !== undefined) showResult(result);
      onDone();
    } catch (error) {
      const failure = toFailure(error);
      const nameLabel = failure.field === "newName" ? change.otherNameLabel : undefined;
      setShown({ change: nameLabel === undefined ? change : { ...change, nameLabel }, failure });
    }
    setBusy(false);
  }
  return {
    begin: (change) =>
      change.consequence === undefined ? void run(change, { name: "", choice: "" }) : setShown({ change }),
    isBusy,
    dialog: shown ? (
      <Question
        {...shown}
        isBusy={isBusy}
        onConfirm={(answers) => void run(shown.change, answers)}
        onClose={() => setShown(undefined)}
      />
    ) : (
      isBusy && <Working />
    ),
  };
}

/** Without a quorum, or with a receiver that hangs, an answer takes many seconds. */
function Working() {
  return (
    <p class="working notice" role="status">
      Waiting for the cluster…
    </p>
  );
}

interface ChangeButtonProps {
  readonly changes: Changes;
  readonly change: Change;
  /** Default: the change's answer. */
  readonly children?: ComponentChildren;
  /** In a table, screen readers need it to tell the buttons apart. */
  readonly subject?: string;
}

export function ChangeButton({ changes, change, children, subject }: ChangeButtonProps) {
  if (!useMay()(change.method, change.project)) return null;
  return (
    <button
      type="button"
      class={change.isDangerous === true ? "danger" : ""}
      aria-label={subject === undefined ? undefined : `${change.answer} ${subject}`}
      // A disabled button would lose the focus.
      aria-disabled={changes.isBusy}
      onClick={() => changes.isBusy || changes.begin(change)}
    >
      {children ?? change.answer}
    </button>
  );
}

/** This last column of a table has a button for each change of a row. */
export function changesColumn<T>(changes: Changes, subjectOf: (row: T) => string, changesOf: (row: T) => Change[]) {
  const cell = (row: T) =>
    changesOf(row).map((change) => (
      <ChangeButton key={change.answer} changes={changes} change={change} subject={subjectOf(row)} />
    ));
  return { title: "Actions", kind: "controls", cell } as const;
}

interface QuestionProps {
  readonly change: Change;
  readonly failure?: BlixardError;
  readonly isBusy: boolean;
  readonly onConfirm: (answers: Answers) => void;
  readonly onClose: () => void;
}

function Question({ change, failure, isBusy, onConfirm, onClose }: QuestionProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [name, setName] = useState("");
  const [choice, setChoice] = useState(change.choice?.options[0]?.[0] ?? "");
  const placeholder = change.nameLabel === undefined ? "" : (change.placeholder ?? "NAME");
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    // Closing returns the focus to where it was.
    return () => element?.close();
  }, []);
  useLayoutEffect(() => dialog.current?.querySelector("input")?.focus(), [change.nameLabel]);
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={onClose}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          onConfirm({ name, choice });
        }}
      >
        <h2 id="question">{change.title}</h2>
        {change.consequence === undefined ? null : <Paragraph text={change.consequence} />}
        {change.nameLabel === undefined ? null : (
          <label>
            {change.nameLabel}
            <input
              required
              {...(change.range && { type: "number", ...change.range })}
              autocomplete="off"
              value={name}
              onInput={({ currentTarget }) => setName(currentTarget.value)}
            />
          </label>
        )}
        {change.choice && (
          <label>
            {change.choice.label}
            <select value={choice} onChange={({ currentTarget }) => setChoice(currentTarget.value)}>
              {change.choice.options.map(([value, title]) => (
                <option key={value} value={value}>
                  {title}
                </option>
              ))}
            </select>
          </label>
        )}
        <p class="same">
          In the terminal: <CommandLine>{change.command(name || placeholder, choice)}</CommandLine>
        </p>
        {failure === undefined ? null : <Failure error={failure} />}
        <footer>
          <button type="button" autofocus={change.nameLabel === undefined} onClick={onClose}>
            {isBusy ? "Close" : "Cancel"}
          </button>
          <button
            type="submit"
            class={change.isDangerous === true ? "primary danger" : "primary"}
            aria-disabled={isBusy}
          >
            {isBusy ? "Working…" : change.answer}
          </button>
        </footer>
      </form>
    </dialog>
  );
}
