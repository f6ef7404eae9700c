/** The page of one version of a group: what changed, how its release went, and the evidence. */
import { type Group, type GroupVersion, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { releaseReason } from "#kinds/declared/group/group-texts.ts";
import { MAXIMUM_VERSIONS, versionOf } from "#kinds/declared/group/versions.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import {
  aftermathText,
  type EvidenceRow,
  evidenceFigures,
  evidenceRows,
  logOfRelease,
  releaseProperties,
  releaseTimeline,
} from "#view/group/release-texts.ts";
import { vmSettingsProperties } from "#view/object-texts.ts";
import { objectPath, releasePath, tracePath } from "#view/paths.ts";
import { usePolled } from "../data/live-data.ts";
import { useProblemsOf } from "../data/problems.ts";
import { Logs } from "../log/logs.tsx";
import { Link } from "../parts/link.tsx";
import { Empty, Loaded, PageHeader, Properties, Section, Warnings } from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";
import { Timeline } from "../parts/timeline.tsx";
import { ReleaseActions } from "./group-actions.tsx";
import { MemberTable, ReleaseMark } from "./group-details.tsx";

const INTERVAL_MS = 2_000;

export function ReleasePage({ name, number }: { readonly name: string; readonly number: number }) {
  const { value, failure } = usePolled(({ groups }, call) => groups.getGroup({ name }, call), {
    intervalMs: INTERVAL_MS,
  });
  const group = failure?.code === "OBJECT_NOT_FOUND" ? undefined : (value as ObjectOf<Group> | undefined);
  const version = group && versionOf(group, number);
  return (
    <>
      <PageHeader
        title={`Version ${number} of ${name}`}
        aside={group && version && <ReleaseActions group={group} version={version} />}
      >
        <p class="muted">
          {version && <ReleaseMark version={version} />} · <Link href={objectPath(groupKind, name)}>Group {name}</Link>
        </p>
      </PageHeader>
      <Loaded of={{ value: group, failure }}>
        {(known) =>
          version === undefined ? (
            <Empty>
              <p>The group has no such version. It keeps up to {MAXIMUM_VERSIONS} of them.</p>
            </Empty>
          ) : (
            <Release group={known} version={version} />
          )
        }
      </Loaded>
    </>
  );
}

const evidenceColumns: readonly Column<EvidenceRow>[] = [
  { title: "Counted by", kind: "prose", cell: ({ source, version }) => `${source}, for version ${version}` },
  // A phone has room for two figures.
  ...evidenceFigures.map(([title, cell], index): Column<EvidenceRow> => ({
    title,
    kind: "number",
    shownFrom: index < 2 ? undefined : "medium",
    cell,
  })),
];

/** The problem has kept the request and its log line, also if their node is lost. */
function FailedRequest({ group, version }: { readonly group: string; readonly version: GroupVersion }) {
  const traceId = version.release?.evidence?.failedTraceId ?? "";
  const problems = useProblemsOf(`group/${group}`, true).value?.items ?? [];
  const problem = problems.find(({ path }) => path.split("?", 1)[0] === releasePath(group, version.number));
  const { failedRequest = "", logLine = "" } = problem?.evidence ?? {};
  if (failedRequest === "" && logLine === "") return null;
  return (
    <Section title="Cause" aside={traceId !== "" && <Link href={tracePath(traceId)}>Show the failed request</Link>}>
      {failedRequest !== "" && <p>{failedRequest}</p>}
      {logLine !== "" && (
        <p>
          Log: <code>{logLine}</code>
        </p>
      )}
    </Section>
  );
}

function Release({ group, version }: { readonly group: ObjectOf<Group>; readonly version: GroupVersion }) {
  const hasFailed = version.release?.state === ReleaseState.FAILED;
  const shownAbove = ["Version", "State", ...(hasFailed ? ["Why"] : [])];
  const evidence = evidenceRows(version);
  const members = group.status?.members.filter((member) => member.version === version.number) ?? [];
  return (
    <>
      <Warnings
        of={hasFailed ? [`The release has failed: ${releaseReason(version)}. ${aftermathText(group, version)}`] : []}
        isFailure
      />
      {hasFailed && <FailedRequest group={group.metadata.name} version={version} />}
      <div class="columns">
        <Section title="Release">
          <Properties of={releaseProperties(group, version).filter(([title]) => !shownAbove.includes(title))} />
        </Section>
        <Timeline explained={{ value: { entries: releaseTimeline(group, version) }, failure: undefined }} />
      </div>
      {evidence.length > 0 && (
        <Section title="Evidence">
          <Table
            label="Requests of both versions"
            columns={evidenceColumns}
            rows={evidence}
            keyOf={(row) => `${row.source} ${row.version}`}
          />
        </Section>
      )}
      {members.length > 0 && (
        <Section title="Members">
          <MemberTable members={members} />
        </Section>
      )}
      <Logs {...logOfRelease(group.metadata.name, version)} />
      <Section title="Settings of the version">
        <Properties of={vmSettingsProperties(version.vm)} />
      </Section>
    </>
  );
}
