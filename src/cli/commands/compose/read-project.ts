/** Reads the Compose files of a command once. The options of the command can change what they say. */
import type { JsonObject } from "@bufbuild/protobuf";
import { readComposeFiles } from "../../compose/read-files.ts";
import { loadProject, type Project, type ProjectRequest } from "../../compose/read/load-project.ts";
import { EXTENSION } from "../../compose/read/shapes.ts";
import { entriesOf, Report, textOf } from "../../compose/read/value.ts";
import type { CommandContext } from "../../context.ts";
import { fileError } from "../../file/read-file.ts";
import { locateFiles } from "./locate-files.ts";
import { type GlobalOptions, noSuchService } from "./options.ts";

export interface ReadProject {
  readonly project: Project;
  /** The translation reads the same from it. */
  readonly request: ProjectRequest;
}

/**
 * @param names as in Compose, these services count, also if their profiles are not chosen
 * @throws BlixardError USAGE, CONFIG_UNREADABLE, SERVICE_NOT_FOUND; ConfigError
 */
export async function readProject(
  context: CommandContext,
  options: GlobalOptions,
  names: readonly string[] = [],
): Promise<ReadProject> {
  const request = { ...(await readFiles(context, options)), furtherServices: names };
  const report = new Report();
  const project = loadProject(request, report);
  if (report.problems.length > 0) throw fileError(request.files[0].path, report.problems);
  const unknown = names.find((name) => !project.allServices.has(name));
  if (unknown !== undefined) throw noSuchService(unknown, [...project.allServices.keys()]);
  return { project, request };
}

/** Returns the project of the cluster that the files name, or an empty text. Their mistakes do not matter here. */
export async function readHomeProject(context: CommandContext, options: GlobalOptions): Promise<string> {
  return textOf(loadProject(await readFiles(context, options), new Report()).root, EXTENSION, "project");
}

async function readFiles(context: CommandContext, options: GlobalOptions): Promise<ProjectRequest> {
  const files = await readComposeFiles(context, { ...options, ...locateFiles(options, context.io.environment) });
  return { ...files, projectName: options.projectName, projectDirectory: options.projectDirectory };
}

/** Adds a last file, which gives these services further keys. A key that is null is removed. */
export function withOverrides(
  { project, request }: ReadProject,
  overrides: ReadonlyMap<string, JsonObject>,
): ProjectRequest {
  if (overrides.size === 0) return request;
  const jobs = new Set(entriesOf(project.root, "jobs").map(([name]) => name));
  const sections = Map.groupBy(overrides, ([name]) => (jobs.has(name) ? "jobs" : "services"));
  const text = JSON.stringify(Object.fromEntries(Array.from(sections, ([key, own]) => [key, Object.fromEntries(own)])));
  return {
    ...request,
    files: [...request.files, { path: "the command line", text: text.replaceAll('":null', '": !reset null') }],
  };
}
