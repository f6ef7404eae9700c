/** The address names the project that the pages show. People who have only the default project never see it. */
import { useEffect } from "preact/hooks";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { usePolled } from "./live-data.ts";
import type { NodeCalls } from "./node-calls.ts";

const INTERVAL_MS = 10_000;

/** Empty: the address names none. */
export function projectOfAddress(): string {
  return new URLSearchParams(location.search).get("project") ?? "";
}

/** A path of this site in the present project, unless it names another one. */
export function keepProject(path: string, project = projectOfAddress()): string {
  const url = new URL(path, location.origin);
  if (project === "" || url.searchParams.has("project")) return path;
  url.searchParams.set("project", project);
  return `${url.pathname}${url.search}${url.hash}`;
}

interface ProjectSwitcherProps {
  readonly calls: NodeCalls;
  readonly project: string;
  /** @param isFirst the address has named no project so far */
  readonly onChoose: (project: string, isFirst: boolean) => void;
}

export function ProjectSwitcher({ calls, project, onChoose }: ProjectSwitcherProps) {
  const { value } = usePolled((signal) => calls.projects.listProjects({}, { signal }), {
    key: "projects",
    intervalMs: INTERVAL_MS,
  });
  const names = value?.items.map(({ metadata }) => metadata?.name ?? "") ?? [];
  const isNeeded = names.some((name) => name !== DEFAULT_PROJECT);
  const first = names.includes(DEFAULT_PROJECT) ? DEFAULT_PROJECT : names[0];
  useEffect(() => {
    if (project === "" && isNeeded && first !== undefined) onChoose(first, true);
  }, [project, isNeeded, first, onChoose]);
  if (project === "" || (!isNeeded && project === DEFAULT_PROJECT)) return null;
  return (
    <select aria-label="Project" value={project} onChange={({ currentTarget }) => onChoose(currentTarget.value, false)}>
      {[...new Set([...names, project])].map((name) => (
        <option key={name} value={name}>
          {name}
        </option>
      ))}
    </select>
  );
}
