/** Applies files that are written for one project to another one, which `--project` names. Pure. */
import { hash } from "node:crypto";
import type { Declaration } from "#gen/api/blixard/v1/apply_pb.ts";
import type { Environment } from "#config/paths.ts";
import { usageError } from "../usage-error.ts";

interface ProjectFile {
  readonly set: string | undefined;
  readonly defaultProject: string | undefined;
  /** `in` and `only_in` name these. */
  readonly variantProjects: readonly string[];
  readonly tables: readonly { readonly format: { readonly kind: string }; readonly declaration: Declaration }[];
}

export interface MovedFiles<F> {
  readonly files: readonly F[];
  /** It is set if the files were written for another project. */
  readonly movedTo?: string;
  readonly warnings: readonly string[];
}

/** The name of a set has at most 63 characters. */
const SET_STEM_LENGTH = 50;
const SET_HASH_LENGTH = 12;

export function movedSet(set: string, project: string): string {
  return `${set.slice(0, SET_STEM_LENGTH)}@${hash("sha256", `${set} ${project}`).slice(0, SET_HASH_LENGTH)}`;
}

/**
 * Afterwards, nothing is left in the files' own project, and nothing that is pruned there belongs to them.
 * @param path names the files in messages
 * @throws BlixardError USAGE
 */
export function moveToProject<F extends ProjectFile>(
  path: string,
  files: readonly F[],
  project: string | undefined,
  environment: Environment,
): MovedFiles<F> {
  const homes = new Set(files.flatMap(({ defaultProject }) => defaultProject ?? []));
  const named = new Set(files.flatMap(({ variantProjects }) => variantProjects));
  const [home] = homes;
  const ambient = environment["BLIXARD_PROJECT"] ?? "";
  if (project === undefined && home !== undefined && !homes.has(ambient) && named.has(ambient))
    usageError(`BLIXARD_PROJECT is ${ambient}, but ${path} is for project ${home}`, "Choose one with --project.");
  if (project === undefined || home === undefined || (homes.size === 1 && home === project))
    return { files, warnings: [] };

  const move = (name: string): string => {
    if (["", home, project].includes(name)) return project;
    return usageError(
      `${path} is for the projects ${home} and ${name}, so --project cannot move it`,
      `Give the objects of ${name} a file of their own, or \`only_in = "${home}"\`.`,
    );
  };
  const moved = files.map((file) => ({
    ...file,
    set: file.set && movedSet(file.set, project),
    tables: file.tables.map((table) => {
      const { declaration, format } = table;
      const name = format.kind === "project" ? move(declaration.name) : declaration.name;
      return { ...table, declaration: { ...declaration, name, project: move(declaration.project) } };
    }),
  }));
  const others = [...named].filter((name) => name !== home);
  const isUnknown = others.length > 0 && !named.has(project);
  const warning = `${path} has settings for ${others.join(", ")}, but none for ${project}`;
  return { files: moved, movedTo: project, warnings: isUnknown ? [warning] : [] };
}
