/** The stacks of a project, and one of them with its services. */
import type { Stack, StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { nameInStackId } from "#model/stack.ts";
import { objectPath, stackPath } from "#view/paths.ts";
import type { Property } from "#view/property.ts";
import {
  originText,
  portsText,
  serviceStateText,
  stackStateText,
  toneOfService,
  toneOfStack,
  workloadPath,
  workloadText,
} from "#view/stack-texts.ts";
import { secondText } from "#view/time.ts";
import { CallFilters, CallSections } from "../call/calls.tsx";
import { commandInProject } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { Addresses } from "../network/service-summary.tsx";
import { Link } from "../parts/link.tsx";
import { Empty, Loaded, PageHeader, Properties, Section, Sentence, StateMark } from "../parts/parts.tsx";
import { type Column, ListTable, Table } from "../parts/table.tsx";

const INTERVAL_MS = 2_000;

function urlsOf({ status }: StackService): readonly string[] {
  return status?.urls ?? [];
}

function reachedAt(urls: readonly string[], ports = "") {
  return [urls.length > 0 && <Addresses key="urls" urls={urls} />, ports !== "" && <p key="ports">{ports}</p>];
}

const stackColumns: readonly Column<Stack>[] = [
  { title: "Name", kind: "name", cell: ({ id, name }) => <Link href={stackPath(id)}>{name}</Link> },
  {
    title: "Services",
    kind: "prose",
    cell: (stack) => (
      <span class="wraps">
        <StateMark state={stackStateText(stack)} kind={toneOfStack(stack)} />
      </span>
    ),
  },
  { title: "URLs", kind: "prose", cell: ({ services }) => reachedAt(services.flatMap(urlsOf)) },
  { title: "Applied from", kind: "prose", shownFrom: "wide", cell: originText },
];

export function StacksPage() {
  const list = usePolled(
    async ({ applies }, call) => ({ items: (await applies.listStacks({}, call)).stacks, isComplete: true }),
    { intervalMs: INTERVAL_MS },
  );
  return (
    <>
      <PageHeader title="Stacks">
        <p class="muted">A stack is what one Compose project, or one set of TOML files, declares.</p>
      </PageHeader>
      <ListTable
        label="Stacks"
        list={list}
        columns={stackColumns}
        keyOf={({ id }) => id}
        stacks
        command={commandInProject("compose", "ls")}
      >
        No file has been applied in this project.
      </ListTable>
    </>
  );
}

const serviceColumns: readonly Column<StackService>[] = [
  { title: "Service", kind: "name", cell: ({ name }) => name },
  { title: "State", cell: (service) => <StateMark state={serviceStateText(service)} kind={toneOfService(service)} /> },
  {
    title: "Runs as",
    kind: "prose",
    cell: (service) => service.kind !== "" && <Link href={workloadPath(service)}>{workloadText(service)}</Link>,
  },
  {
    title: "Serving",
    cell: ({ status }) => (status?.wantedCount ? `${status.servingCount} of ${status.wantedCount}` : ""),
  },
  { title: "Reached at", kind: "prose", cell: (service) => reachedAt(urlsOf(service), portsText(service)) },
  { title: "Why", kind: "prose", cell: ({ status }) => status?.message && <Sentence text={status.message} /> },
];

/** @param id or the name of the stack */
export function StackPage({ id }: { readonly id: string }) {
  const loading = usePolled(({ applies }, call) => applies.listStacks({ name: id }, call), { intervalMs: INTERVAL_MS });
  return (
    <>
      <PageHeader title={`Stack ${loading.value?.stacks[0]?.name ?? nameInStackId(id)}`}>
        <p class="muted">
          <Link href="/stacks">All stacks</Link> · <Link href="/applies">Applies</Link>
        </p>
      </PageHeader>
      <Loaded of={loading}>
        {({ stacks: [stack] }) =>
          stack === undefined ? <Empty>This project has no such stack.</Empty> : <StackDetails stack={stack} />
        }
      </Loaded>
    </>
  );
}

function StackDetails({ stack }: { readonly stack: Stack }) {
  const { services, updated } = stack;
  const mounts = services.flatMap((service) => service.volumes);
  const volumes = stack.volumes.map((name, index): Property => {
    const source = mounts.find((mount) => mount.name === name)?.source;
    return [index === 0 ? "Volumes" : "", source ? `${source} (${name})` : name, objectPath(volumeKind, name)];
  });
  const change = updated === undefined ? "" : `${secondText(updated.time)} by ${updated.caller}`;
  return (
    <>
      <Properties of={[["Applied from", originText(stack)], ["Declared", change], ...volumes]} />
      {services.length > 0 && (
        <Section title="Services">
          <Table
            label="Services"
            columns={serviceColumns}
            rows={services}
            keyOf={({ name, kind }) => `${kind} ${name}`}
            stacks
          />
        </Section>
      )}
      {services.length > 0 && (
        <>
          <h2>Calls</h2>
          <CallFilters name={`stack/${stack.name}`} />
          <CallSections name={`stack/${stack.name}`} />
        </>
      )}
    </>
  );
}
