/** The applies of a project, and one of them with its changes. */
import { type Apply, ApplyService, ApplyState, type PlannedChange } from "#gen/api/blixard/v1/apply_pb.ts";
import { isRunning } from "#kinds/apply-state.ts";
import { applyProperties, applyReason, applyStateName, applySubject, applyTitle } from "#view/apply-texts.ts";
import { applyPath, tracePath } from "#view/paths.ts";
import { commandInProject } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { type Change, ChangeButton, changesColumn, useChanges } from "../parts/changes.tsx";
import { Link } from "../parts/link.tsx";
import { Loaded, PageHeader, Properties, Section, StateMark, Time } from "../parts/parts.tsx";
import { type Column, Incomplete, ListTable, Table } from "../parts/table.tsx";

const INTERVAL_MS = 2_000;

function ApplyMark({ apply }: { readonly apply: Apply }) {
  const ended =
    apply.state === ApplyState.SUCCEEDED ? "running" : apply.state === ApplyState.REPLACED ? "stopped" : "failed";
  return <StateMark state={applyStateName(apply)} kind={isRunning(apply) ? "starting" : ended} />;
}

export function AppliesPage() {
  const list = usePolled(
    async ({ applies }, call) => ({ items: (await applies.listApplies({}, call)).applies, isComplete: true }),
    {
      intervalMs: INTERVAL_MS,
    },
  );
  const changes = useChanges(list.reload);
  const isLastOfStack = (apply: Apply): boolean =>
    apply === list.value?.items.find(({ canBeUndone, stackId }) => canBeUndone && stackId === apply.stackId);
  const columns: readonly Column<Apply>[] = [
    { title: "Stack", kind: "name", cell: (apply) => <Link href={applyPath(apply.id)}>{applyTitle(apply)}</Link> },
    { title: "Result", cell: (apply) => <ApplyMark apply={apply} /> },
    { title: "Author", shownFrom: "medium", cell: ({ created }) => created?.caller ?? "" },
    { title: "Began", shownFrom: "medium", cell: ({ created }) => <Time at={created?.time} /> },
    { title: "Why", kind: "prose", shownFrom: "wide", cell: applyReason },
    changesColumn(
      changes,
      ({ id }) => `apply ${id}`,
      (apply: Apply) => (isLastOfStack(apply) ? [undoing(apply)] : []),
    ),
  ];
  return (
    <>
      <PageHeader title="Applies">
        <p class="muted">Each apply of a file is one release. If one of its parts fails, all go back.</p>
      </PageHeader>
      <ListTable
        label="Applies"
        list={list}
        columns={columns}
        keyOf={({ id }) => id}
        command={commandInProject("applies")}
      >
        No file has been applied in this project.
      </ListTable>
      {changes.dialog}
    </>
  );
}

interface ChangeRow {
  readonly position: number;
  readonly change: PlannedChange;
  readonly isOnWayBack: boolean;
}

const changeColumns: readonly Column<ChangeRow>[] = [
  { title: "Object", kind: "name", cell: ({ change }) => `${change.kind} ${change.name}` },
  { title: "Change", cell: ({ change, isOnWayBack }) => `${change.action}${isOnWayBack ? ", on the way back" : ""}` },
  {
    title: "Details",
    kind: "prose",
    shownFrom: "medium",
    cell: ({ change }) =>
      [change.fields.map(({ name }) => name).join(", "), change.reason, ...change.notes].filter(Boolean).join("; "),
  },
];

/** An apply writes its changes in many small parts, and each is one call. */
const MAXIMUM_PARTS = 30;

export function ApplyPage({ id }: { readonly id: string }) {
  const loading = usePolled(
    async ({ applies }, call) => {
      const changes: PlannedChange[] = [];
      for (let parts = 1; ; parts++) {
        const page = await applies.getApply({ id, knownChanges: changes.length }, call);
        const apply = page.apply as Apply;
        changes.push(...page.changes);
        if (changes.length >= apply.changeCount || parts === MAXIMUM_PARTS) return { apply, changes };
      }
    },
    { intervalMs: INTERVAL_MS },
  );
  const actions = useChanges(loading.reload);
  const known = loading.value?.apply;
  return (
    <>
      <PageHeader
        title={`Apply ${id}`}
        aside={known?.canBeUndone === true && <ChangeButton changes={actions} change={undoing(known)} />}
      >
        <p class="muted">
          {known && <ApplyMark apply={known} />} · <Link href="/applies">All applies</Link>
        </p>
      </PageHeader>
      <Loaded of={loading}>
        {({ apply, changes }) => {
          const traceId = apply.created?.trace?.traceId ?? "";
          const rows = changes.map((change, position) => ({
            position,
            change,
            isOnWayBack: position >= (apply.firstChangeBack ?? Infinity),
          }));
          return (
            <>
              <Properties of={[...applyProperties(apply), ["Trace", traceId, tracePath(traceId)]]} />
              {rows.length > 0 && (
                <Section title="Changes">
                  <Table
                    label="Changes"
                    columns={changeColumns}
                    rows={rows}
                    keyOf={({ position }) => String(position)}
                  />
                  {rows.length < apply.changeCount && (
                    <Incomplete count={rows.length} command={commandInProject("applies", id)} />
                  )}
                </Section>
              )}
            </>
          );
        }}
      </Loaded>
      {actions.dialog}
    </>
  );
}

function undoing(undone: Apply): Change {
  const [{ id }, subject] = [undone, applySubject(undone)];
  return {
    method: ApplyService.method.undoApply,
    title: `Undo this apply of ${subject}?`,
    consequence:
      "All that it has changed returns to its earlier settings, and what it has created is deleted. Data stays, and jobs do not run.",
    command: () => commandInProject("undo", id),
    answer: "Undo",
    isDangerous: true,
    async run({ applies }, { operationId }) {
      const { apply } = await applies.undoApply({ id, operationId });
      return {
        text: `The apply of ${subject} is being undone.`,
        link: apply && ["Show how it goes", applyPath(apply.id)],
      };
    },
  };
}
