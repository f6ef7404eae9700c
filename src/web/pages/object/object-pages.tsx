/** The pages of every kind: the list of its objects, and one object. */
import { isMessage } from "@bufbuild/protobuf";
import type { ComponentChildren } from "preact";
import { BackupPolicySchema } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { type Kind, nounOf, type ObjectOf } from "#kinds/kind.ts";
import { labelsText } from "#view/labels-text.ts";
import { kindTitle, objectProperties } from "#view/object-texts.ts";
import { objectPath } from "#view/paths.ts";
import { commandInProject, navigate } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { listAll } from "../data/node-calls.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import { CommandLine, Loaded, PageHeader, Paragraph, Properties, Section, Sentence, Time } from "../parts/parts.tsx";
import { type Column, ListTable } from "../parts/table.tsx";
import { PausePolicy } from "./pause-policy.tsx";

const INTERVAL_MS = 2_000;

/** `blixard backup target list` */
function commandOf({ name, isProject }: Kind, ...words: readonly string[]): string {
  return isProject ? ["blixard", name, ...words].join(" ") : commandInProject(...nounOf(name).split(" "), ...words);
}

export function ObjectsPage({ kind }: { readonly kind: Kind }) {
  const list = usePolled(({ objects }, call) => listAll(objects(kind).list, call, ({ items }) => items), {
    intervalMs: INTERVAL_MS,
  });
  const command = commandOf(kind, "list");
  const title = kindTitle(kind);
  const columns: readonly Column<ObjectOf>[] = [
    { title: "Name", kind: "name", cell: ({ metadata: { name } }) => <a href={objectPath(kind, name)}>{name}</a> },
    ...kind.columns.map(({ title: column, text }, index): Column<ObjectOf> => ({
      title: column,
      kind: "prose",
      // A phone has room for one of the kind's columns.
      shownFrom: index < 1 ? undefined : index < 4 ? "medium" : "wide",
      cell: (object) => <Sentence text={text(object)} />,
    })),
    {
      title: "Labels",
      kind: "prose",
      shownFrom: "wide",
      cell: ({ metadata }) => <Sentence text={labelsText(metadata.labels)} />,
    },
    { title: "Changed", shownFrom: "medium", cell: ({ metadata }) => <Time at={metadata.updated?.time} /> },
  ];
  return (
    <>
      <PageHeader title={title}>
        <p class="muted">{`${kind.summary.charAt(0).toUpperCase()}${kind.summary.slice(1)}.`}</p>
      </PageHeader>
      <ListTable label={title} list={list} columns={columns} keyOf={({ metadata }) => metadata.id} command={command}>
        <p>There are no {title.toLowerCase()}. To create one:</p>
        <CommandLine>{commandOf(kind, "create", ...kind.example)}</CommandLine>
      </ListTable>
    </>
  );
}

interface ObjectPageProps {
  readonly kind: Kind;
  readonly name: string;
  /** Only the page of this kind shows these details. */
  readonly details: ComponentChildren;
}

export function ObjectPage({ kind, name, details }: ObjectPageProps) {
  const { value, failure } = usePolled(({ objects }, call) => objects(kind).get({ name }, call), {
    intervalMs: INTERVAL_MS,
  });
  const changes = useChanges(() => navigate(objectPath(kind)));
  // Drop the last known value once the object has been deleted.
  const object = failure?.code === "OBJECT_NOT_FOUND" ? undefined : value;
  const noun = nounOf(kind.name);
  const deleting = ({ metadata }: ObjectOf): Change => ({
    title: `Delete the ${noun} ${metadata.name}?`,
    consequence: `The cluster refuses this while something uses it. ${kind.remains === undefined ? "It cannot be undone." : "If it has data, that stays in the trash for a day."}`,
    command: () => commandOf(kind, "delete", metadata.name),
    answer: "Delete",
    isDangerous: true,
    // The request has the ID, because another object may have got the name meanwhile.
    run: ({ objects }, { operationId }) => objects(kind).delete({ name: metadata.id, operationId }, {}),
  });
  const isDeletable = object !== undefined && object.metadata.name !== kind.builtIn;
  return (
    <>
      <PageHeader
        title={object?.metadata.name ?? name}
        aside={isDeletable ? <ChangeButton changes={changes} change={deleting(object)} /> : undefined}
      >
        <p class="muted">
          <a href={objectPath(kind)}>{kindTitle(kind)}</a>
        </p>
      </PageHeader>
      <Loaded of={{ value: object, failure }}>
        {(known) => (
          <>
            {kind.warnings?.(known).map((text) => (
              <div key={text} class="notice">
                <Paragraph text={text} />
              </div>
            ))}
            {isMessage(known, BackupPolicySchema) && <PausePolicy policy={known} />}
            {details}
            <Section title={`Settings of the ${noun}`}>
              <Properties of={objectProperties(kind, known)} />
            </Section>
          </>
        )}
      </Loaded>
      {changes.dialog}
    </>
  );
}
