/** Chooses the project that the pages show. People who have only the default project never see it. */
import { useEffect } from "preact/hooks";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { inProject } from "#view/paths.ts";
import { type Address, navigate, setParameters } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { Select } from "../parts/parts.tsx";

const INTERVAL_MS = 10_000;

export function ProjectSwitcher({ address: { project, parts } }: { readonly address: Address }) {
  const { value } = usePolled(({ projects }, call) => projects.listProjects({}, call), { intervalMs: INTERVAL_MS });
  const names = value?.items.map(({ metadata }) => metadata?.name ?? "") ?? [];
  const isNeeded = names.some((name) => name !== DEFAULT_PROJECT);
  const first = names.includes(DEFAULT_PROJECT) ? DEFAULT_PROJECT : names[0];
  useEffect(() => {
    if (project === "" && isNeeded && first !== undefined) setParameters({ project: first });
  }, [project, isNeeded, first]);
  if (project === "" || (!isNeeded && project === DEFAULT_PROJECT)) return null;
  // A name in the address means something else in another project.
  const choose = (chosen: string): void => navigate(inProject(`/${encodeURIComponent(parts[0] ?? "")}`, chosen));
  const choices = [...new Set([...names, project])].map((name) => [name, name] as const);
  return <Select label="Project" choices={choices} chosen={project} onChoose={choose} />;
}
