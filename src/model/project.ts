/**
 * Objects belong to a project, and their names are unique within it. Pure.
 *
 * The project `default` is stored only when it is changed, so no start, upgrade or restore has to create it. Its
 * objects have keys without a project, and others have keys such as `shop~web`. Operation IDs are separate for each
 * project, because a repeated request gets the first one's answer.
 */
import { describe, invalid } from "./names.ts";

/** It always exists, so people who need no other project never meet the word. */
export const DEFAULT_PROJECT = "default";

/** This replaces the project of images that every project may use. No project can have this name. */
export const SHARED = "_shared";

const PROJECT_NAME = /^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$/;

export interface ProjectObject {
  readonly project: string;
  readonly name: string;
}

export function isProjectName(text: string): boolean {
  return PROJECT_NAME.test(text);
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseProjectName(value: unknown, field = "project"): string {
  if (typeof value === "string" && PROJECT_NAME.test(value)) return value;
  throw invalid(
    field,
    `${describe(value)} is not a project name`,
    "Use 1 to 63 lower-case letters, digits and '-', starting with a letter and not ending with '-'.",
  );
}

/** A request may name none. */
export function projectOrDefault(project: string | undefined): string {
  return project === undefined || project === "" ? DEFAULT_PROJECT : project;
}

/** Unique in the cluster: `shop/web`, or `web` in the default project. */
export function qualifiedName({ project, name }: ProjectObject): string {
  return project === DEFAULT_PROJECT ? name : `${project}/${name}`;
}

export function splitQualifiedName(qualified: string): ProjectObject {
  const slash = qualified.indexOf("/");
  if (slash === -1) return { project: DEFAULT_PROJECT, name: qualified };
  return { project: qualified.slice(0, slash), name: qualified.slice(slash + 1) };
}

/** Returns an option for commands in hints: ` --project shop`, or nothing for the default project. */
export function projectOption(project: string): string {
  return project === DEFAULT_PROJECT ? "" : ` --project ${project}`;
}

/** Without the project, the commands in a text would act on another object with the same name. */
export function addProjectToCommands(text: string, project: string): string {
  const commands = /`blixard (?!access |cluster |context |node |project )(?![^`]*--project)/g;
  return text.replaceAll(commands, () => `\`blixard --project ${project} `);
}

/** For texts about an object. Those of the default project stay as they are. */
export function withCommandsIn(project: string, text: string): string {
  return projectOrDefault(project) === DEFAULT_PROJECT ? text : addProjectToCommands(text, project);
}

/** Returns a phrase for messages: ` in project shop`, or nothing for the default project. */
export function inProject(project: string): string {
  return project === DEFAULT_PROJECT || project === SHARED ? "" : ` in project ${project}`;
}
