/** The cluster's texts name commands. This finds the page of the console that shows the same. Pure. */
import { kindNamed } from "#kinds/all-kinds.ts";
import { applyPath, inProject, objectPath, releasePath, tracePath, vmPath } from "./paths.ts";

const NAME = "([a-z0-9][a-z0-9-]*)";
const PROJECT_OPTION = new RegExp(` --project ${NAME}`);

function pathOfObject(noun = "", name = ""): string | undefined {
  const kind = kindNamed(noun.replace(" ", "-"));
  return noun === "vm" ? vmPath(name) : kind && objectPath(kind, name);
}

const pages: readonly (readonly [pattern: string, pathOf: (...words: string[]) => string | undefined])[] = [
  [`group history ${NAME} (\\d+)`, (name = "", version) => releasePath(name, Number(version))],
  [`(?:group trace \\S+ --id|trace get) ([0-9a-f]{32})`, (id = "") => tracePath(id)],
  [`(?:vm logs |logs vm/)${NAME}`, (name = "") => `${vmPath(name)}/logs`],
  [`logs (group|job|service)/${NAME}`, pathOfObject],
  [`(network) check ${NAME}`, pathOfObject],
  [`applies ${NAME}`, (id = "") => applyPath(id)],
  [`explain ([a-z]+) ${NAME}`, pathOfObject],
  [`([a-z]+(?: [a-z]+)?) get ${NAME}`, pathOfObject],
  ["calls", () => "/calls"],
  ["trash list", () => "/trash"],
];

/** Undefined: no page shows what this command shows, or the command changes something. */
export function pathOfCommand(command: string): string | undefined {
  const [, project = ""] = PROJECT_OPTION.exec(command) ?? [];
  const words = command.replace(PROJECT_OPTION, "");
  for (const [pattern, pathOf] of pages) {
    const match = new RegExp(`^blixard ${pattern}$`).exec(words);
    const path = match === null ? undefined : pathOf(...match.slice(1));
    if (path !== undefined) return inProject(path, project);
  }
  return undefined;
}
