/** The pages of every kind: the list of its objects, and one object. */
import { isMessage } from "@bufbuild/protobuf";
import type { ComponentChildren } from "preact";
import { BackupPolicySchema } from "#gen/api/blixard/v1/backup_policy_pb.ts";
import { GroupSchema } from "#gen/api/blixard/v1/group_pb.ts";
import { JobSchema } from "#gen/api/blixard/v1/job_pb.ts";
import { NotifierSchema } from "#gen/api/blixard/v1/notifier_pb.ts";
import { RouteSchema } from "#gen/api/blixard/v1/route_pb.ts";
import { ServiceSchema } from "#gen/api/blixard/v1/service_pb.ts";
import { VolumeSchema } from "#gen/api/blixard/v1/volume_pb.ts";
import { isDefaultProject, isProjectKind, type Kind, nameOf, nounOf, type ObjectOf } from "#kinds/kind.ts";
import { logSourceKinds } from "#model/log/log-query.ts";
import { countText } from "#view/counts.ts";
import { labelsText } from "#view/labels-text.ts";
import { kindTitle, objectProperties } from "#view/object-texts.ts";
import { objectPath } from "#view/paths.ts";
import { commandInProject } from "../data/address.ts";
import { useMay } from "../data/caller.ts";
import { usePolled } from "../data/live-data.ts";
import { listAll } from "../data/node-calls.ts";
import { JobActions, JobDetails } from "../job/job-details.tsx";
import { Logs } from "../log/logs.tsx";
import { GroupActions } from "../group/group-actions.tsx";
import { GroupDetails } from "../group/group-details.tsx";
import { RouteDetails } from "../network/route-details.tsx";
import { ServiceDetails } from "../network/service-details.tsx";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import { Link } from "../parts/link.tsx";
import { OtherProjects } from "../parts/other-projects.tsx";
import { CommandLine, Loaded, PageHeader, Properties, Section, Sentence, StateMark, Time } from "../parts/parts.tsx";
import { byName, type Column, ListTable } from "../parts/table.tsx";
import { EndedProblems, OpenProblems } from "../problem/subject-problems.tsx";
import { PausePolicy } from "./pause-policy.tsx";
import { TestNotifier } from "./test-notifier.tsx";

const INTERVAL_MS = 2_000;
const NARROW_COLUMNS = 5;
/** An empty list looks at this many objects of other projects. */
const OBJECTS_ELSEWHERE = 100;

/** `blixard backup target list` */
function commandOf(kind: Kind, ...words: readonly string[]): string {
  const { name } = kind;
  return isProjectKind(kind)
    ? ["blixard", name, ...words].join(" ")
    : commandInProject(...nounOf(name).split(" "), ...words);
}

export function ObjectsPage({ kind }: { readonly kind: Kind }) {
  const list = usePolled(
    async ({ objects }, call) => {
      const listed = await listAll(objects(kind).list, call, ({ items }) => items);
      return { ...listed, items: byName(listed.items, ({ metadata }) => metadata.name) };
    },
    { intervalMs: INTERVAL_MS },
  );
  const command = commandOf(kind, "list");
  const title = kindTitle(kind);
  const columns: readonly Column<ObjectOf>[] = [
    { title: "Name", kind: "name", cell: (object) => <NameCell kind={kind} object={object} /> },
    ...kind.columns.map(({ title: column, text }, index): Column<ObjectOf> => ({
      title: column,
      kind: "prose",
      shownFrom: index < NARROW_COLUMNS ? undefined : "wide",
      cell: (object) => <Sentence text={text(object)} />,
    })),
    {
      title: "Labels",
      kind: "prose",
      shownFrom: "wide",
      cell: ({ metadata }) => <Sentence text={labelsText(metadata.labels)} />,
    },
    { title: "Changed", shownFrom: "wide", cell: ({ metadata }) => <Time at={metadata.updated?.time} /> },
  ];
  return (
    <>
      <PageHeader title={title}>
        <p class="muted">{`${kind.summary.charAt(0).toUpperCase()}${kind.summary.slice(1)}.`}</p>
      </PageHeader>
      <ListTable
        label={title}
        list={list}
        columns={columns}
        keyOf={({ metadata }) => metadata.id}
        command={command}
        stacks
      >
        <NoObjects kind={kind} />
      </ListTable>
    </>
  );
}

function NoObjects({ kind }: { readonly kind: Kind }) {
  const elsewhere = usePolled(({ objects }, call) =>
    objects(kind).list({ allProjects: true, pageSize: OBJECTS_ELSEWHERE }, call),
  );
  const projects = elsewhere.value?.items.map(({ metadata }) => metadata.project) ?? [];
  const mayCreate = useMay()(kind.methods.create);
  return (
    <>
      <p>
        There are no {kindTitle(kind).toLowerCase()}.{mayCreate && " To create one:"}
      </p>
      {mayCreate && <CommandLine>{commandOf(kind, "create", ...kind.example)}</CommandLine>}
      <OtherProjects path={objectPath(kind)} projects={projects} />
    </>
  );
}

function NameCell({ kind, object }: { readonly kind: Kind; readonly object: ObjectOf }) {
  const { name } = object.metadata;
  const warnings = kind.warnings?.(object) ?? [];
  return (
    <>
      <Link href={objectPath(kind, name)}>{name}</Link>
      {warnings.length === 0 ? null : (
        <p class="small" title={warnings.join(" ")}>
          {kind.isFailing?.(object) ? (
            <StateMark state="failing" kind="failed" />
          ) : (
            <StateMark state={countText(warnings.length, "warning")} />
          )}
        </p>
      )}
    </>
  );
}

/** The details of a service or a group are its VMs, and those of a job its runs. Their pages have tables for them. */
function withoutVms(kind: Kind): Kind {
  return ["service", "group", "job"].includes(kind.name) ? { ...kind, details: () => [] } : kind;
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
  const changes = useChanges();
  // Drop the last known value once the object has been deleted.
  const object = failure?.code === "OBJECT_NOT_FOUND" ? undefined : value;
  const noun = nounOf(kind.name);
  const deleting = ({ metadata }: ObjectOf): Change => ({
    method: kind.methods.delete,
    title: `Delete the ${noun} ${metadata.name}?`,
    consequence: `${kind.vm === undefined ? "The cluster refuses this while something uses it." : "Its VMs are stopped and deleted with it."} ${kind.remains === undefined ? "It cannot be undone." : "If it has data, that stays in the trash for a day."}`,
    command: () => commandOf(kind, "delete", metadata.name),
    answer: "Delete",
    isDangerous: true,
    // The request has the ID, because another object may have got the name meanwhile.
    async run({ objects }, { operationId }) {
      await objects(kind).delete({ name: metadata.id, operationId }, {});
      return { text: `The ${noun} ${metadata.name} is deleted.`, opens: objectPath(kind) };
    },
  });
  const hasLogs = logSourceKinds.some((each) => each === kind.name);
  const isProtected = isMessage(object, VolumeSchema) && object.spec.protect;
  const hasActions = object !== undefined && !isDefaultProject(nameOf(kind, object));
  return (
    <>
      <PageHeader
        title={object?.metadata.name ?? name}
        aside={
          hasActions ? (
            <>
              {isMessage(object, BackupPolicySchema) && <PausePolicy policy={object} />}
              {isMessage(object, GroupSchema) && <GroupActions group={object} />}
              {isMessage(object, NotifierSchema) && <TestNotifier notifier={object} />}
              {isMessage(object, JobSchema) && <JobActions job={object} />}
              {!isProtected && <ChangeButton changes={changes} change={deleting(object)} />}
            </>
          ) : undefined
        }
      >
        <p class="muted">
          <Link href={objectPath(kind)}>{kindTitle(kind)}</Link>
        </p>
      </PageHeader>
      <Loaded of={{ value: object, failure }}>
        {(known) => (
          <>
            <OpenProblems
              subject={`${kind.name}/${known.metadata.name}`}
              warnings={kind.warnings?.(known) ?? []}
              isFailure={kind.isFailing?.(known) === true}
            />
            {details}
            {isMessage(known, GroupSchema) && <GroupDetails group={known} />}
            {isMessage(known, JobSchema) && <JobDetails job={known} />}
            {isMessage(known, ServiceSchema) && <ServiceDetails service={known} />}
            {isMessage(known, RouteSchema) && <RouteDetails route={known} />}
            {hasLogs && <Logs source={`${kind.name}/${known.metadata.name}`} />}
            {!isMessage(known, ServiceSchema) && <EndedProblems subject={`${kind.name}/${known.metadata.name}`} />}
            <Section title={`Settings of the ${noun}`}>
              <Properties of={objectProperties(withoutVms(kind), known)} />
            </Section>
          </>
        )}
      </Loaded>
      {changes.dialog}
    </>
  );
}
