/** Buttons that change something. They ask before something is lost, and show why the node refuses. */
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { BlixardError } from "#base/errors.ts";
import { type NodeCalls, toFailure, useCalls } from "../data/node-calls.ts";
import { CommandLine, Failure, Paragraph } from "./parts.tsx";

export interface Change {
  /** `Stop web?` */
  readonly title: string;
  /** Undefined if nothing can be lost: then nobody is asked. */
  readonly consequence: string | undefined;
  /** Returns the command that does the same in a terminal. */
  readonly command: (name: string) => string;
  /** The word on the button. */
  readonly answer: string;
  readonly isDangerous?: boolean;
  /** Asks for the name of what the change creates. */
  readonly nameLabel?: string;
  /** Asks for a whole number instead of a name. */
  readonly range?: { readonly min: number; readonly max: number };
  readonly run: (
    calls: NodeCalls,
    request: { readonly operationId: string; readonly name: string },
  ) => Promise<unknown>;
}

export interface Changes {
  readonly begin: (change: Change) => void;
  readonly isBusy: boolean;
  /** The question and the failure. It belongs to the page, because a button may disappear with its row. */
  readonly dialog: ComponentChildren;
}

export function useChanges(onDone: () => void = () => undefined): Changes {
  const calls = useCalls();
  const [shown, setShown] = useState<{ readonly change: Change; readonly failure?: BlixardError }>();
  const [isBusy, setBusy] = useState(false);
  async function run(change: Change, name: string): Promise<void> {
    if (isBusy) return;
    setBusy(true);
    try {
      await change.run(calls, { operationId: crypto.randomUUID(), name });
      setShown(undefined);
      onDone();
    } catch (error) {
      setShown({ change, failure: toFailure(error) });
    }
    setBusy(false);
  }
  return {
    begin: (change) => (change.consequence === undefined ? void run(change, "") : setShown({ change })),
    isBusy,
    dialog: shown && (
      <Question
        {...shown}
        isBusy={isBusy}
        onConfirm={(name) => void run(shown.change, name)}
        onClose={() => setShown(undefined)}
      />
    ),
  };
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
  readonly onConfirm: (name: string) => void;
  readonly onClose: () => void;
}

function Question({ change, failure, isBusy, onConfirm, onClose }: QuestionProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [name, setName] = useState("");
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    // Closing returns the focus to where it was.
    return () => element?.close();
  }, []);
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={onClose}>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          onConfirm(name);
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
        <p class="same">
          In the terminal:{" "}
          <CommandLine>{change.command(name || (change.range === undefined ? "NAME" : "N"))}</CommandLine>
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
