/** Every service that the user may see, in any project, those in trouble first. */
import type { ServiceSummary } from "#gen/api/blixard/v1/explain_pb.ts";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { objectPath } from "#view/paths.ts";
import { worstFirst } from "#view/service-summary.ts";
import { pathInProject, shownProject } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { listAll } from "../data/node-calls.ts";
import { Addresses, Health, LastRelease } from "../network/service-summary.tsx";
import { Link } from "../parts/link.tsx";
import { Loaded, Section } from "../parts/parts.tsx";
import { type Column, Incomplete, Table } from "../parts/table.tsx";

const columns: readonly Column<ServiceSummary>[] = [
  {
    title: "Service",
    kind: "name",
    cell: ({ name, project }) => (
      <>
        <Link href={pathInProject(objectPath(serviceKind, name), project)}>{name}</Link>
        {shownProject(project) !== "" && <p class="muted small">project {project}</p>}
      </>
    ),
  },
  { title: "Health", kind: "prose", cell: (summary) => <Health of={summary} /> },
  { title: "URL", kind: "prose", cell: ({ urls }) => <Addresses urls={urls} /> },
  { title: "Last release", kind: "prose", cell: (summary) => <LastRelease of={summary} /> },
];

export function AllServices() {
  const list = usePolled(async ({ explain }, call) => {
    const readPage = (page: object) => explain.summarizeServices({ ...page, allProjects: true }, call);
    const listed = await listAll(readPage, call, ({ services }) => services);
    return { ...listed, items: worstFirst(listed.items) };
  });
  return (
    <Loaded of={list}>
      {({ items, isComplete }) =>
        items.length > 0 && (
          <Section title="Services">
            <Table
              label="All services"
              columns={columns}
              rows={items}
              keyOf={({ project, name }) => `${project}/${name}`}
              stacks
            />
            {!isComplete && <Incomplete count={items.length} command="blixard service list --all-projects" />}
          </Section>
        )
      }
    </Loaded>
  );
}
