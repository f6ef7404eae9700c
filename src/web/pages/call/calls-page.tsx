/** The calls of a project, or of one of its stacks or services. */
import type { Stack } from "#gen/api/blixard/v1/stack_pb.ts";
import { parameterOf, setParameters } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { PageHeader, Select } from "../parts/parts.tsx";
import { CallFilters, CallSections } from "./calls.tsx";

const SUBJECTS_INTERVAL_MS = 60_000;

export function CallsPage() {
  const name = parameterOf("of");
  const { value } = usePolled(({ applies }, call) => applies.listStacks({}, call), {
    intervalMs: SUBJECTS_INTERVAL_MS,
  });
  const subjects = new Map([["", "Whole project"], ...(value?.stacks ?? []).flatMap(subjectsOf)]);
  if (!subjects.has(name)) subjects.set(name, name.replace("/", " "));
  return (
    <>
      <PageHeader title="Calls">
        <p class="muted">The nodes read these requests and queries from the traffic, so programs need no SDK.</p>
      </PageHeader>
      <CallFilters name={name}>
        <Select
          label="Stack or service"
          choices={[...subjects]}
          chosen={name}
          onChoose={(of) => setParameters({ of, compare: "" })}
        />
      </CallFilters>
      <CallSections name={name} />
    </>
  );
}

function subjectsOf({ name, services, isCompose }: Stack): readonly (readonly [subject: string, title: string])[] {
  const own = services
    .filter(({ kind }) => kind !== "")
    .map(
      (each) =>
        [isCompose ? `stack/${name}/${each.name}` : `${each.kind}/${each.object}`, `${name}/${each.name}`] as const,
    );
  return [[`stack/${name}`, `Stack ${name}`], ...own];
}
