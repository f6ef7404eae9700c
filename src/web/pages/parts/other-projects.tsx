/** An empty list leads to the projects that have what it lacks. */
import { projectOrDefault } from "#model/project.ts";
import { inProject } from "#view/paths.ts";
import { projectOfAddress } from "../data/address.ts";
import { Link } from "./link.tsx";

const NAMED_PROJECTS = 5;

export function OtherProjects({ path, projects }: { readonly path: string; readonly projects: readonly string[] }) {
  const others = [...new Set(projects)].filter((project) => project !== projectOrDefault(projectOfAddress()));
  if (others.length === 0) return null;
  return (
    <p>
      Other projects have some, such as{" "}
      {others.slice(0, NAMED_PROJECTS).map((project, index) => [
        index === 0 ? "" : ", ",
        <Link key={project} href={inProject(path, project)}>
          {project}
        </Link>,
      ])}
      .
    </p>
  );
}
