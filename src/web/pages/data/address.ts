/** The address says what a page shows, also the project. So every view can be bookmarked and shared. */
import { useEffect, useState } from "preact/hooks";
import { quoteWordsForShell } from "#base/shell-words.ts";
import { DEFAULT_PROJECT, projectOption, projectOrDefault } from "#model/project.ts";
import { inProject } from "#view/paths.ts";

export interface Address {
  /** The decoded parts of the path. */
  readonly parts: readonly string[];
  /** The query, such as `?state=failed`. */
  readonly search: string;
  readonly project: string;
}

const CHANGED = "address-changed";

/** Empty: the address has none. Every part is drawn again when the address changes. */
export function parameterOf(name: string): string {
  return new URLSearchParams(location.search).get(name) ?? "";
}

export function parametersOf(name: string): readonly string[] {
  return new URLSearchParams(location.search).getAll(name);
}

export function projectOfAddress(): string {
  return parameterOf("project");
}

/** A path of this site in the present project, unless it names another one. */
export function keepProject(path: string): string {
  return inProject(path, projectOfAddress());
}

/** A path in this project. People who have only the default project never see its name. */
export function pathInProject(path: string, project: string): string {
  return inProject(path, shownProject(project));
}

export function shownProject(project: string): string {
  return project === DEFAULT_PROJECT && projectOfAddress() === "" ? "" : project;
}

/** A command that does the same in the present project. */
export function commandInProject(...words: readonly string[]): string {
  const project = projectOfAddress();
  return quoteWordsForShell(["blixard", ...words, ...(project === "" ? [] : ["--project", project])]);
}

/** Puts a command of the present project into a sentence. */
export function quoteInProject(command: string): string {
  return `\`${command}${projectOption(projectOrDefault(projectOfAddress()))}\``;
}

/** Opens another page. */
export function navigate(path: string): void {
  history.pushState(null, "", keepProject(path));
  dispatchEvent(new Event(CHANGED));
  scrollTo(0, 0);
  // Screen readers continue on the new page.
  document.querySelector("main")?.focus({ preventScroll: true });
}

/** Changes what this page shows, without a new entry in the browser's history. An empty value removes its parameter. */
export function setParameters(values: Readonly<Record<string, string>>): void {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(values)) {
    if (value === "") url.searchParams.delete(name);
    else url.searchParams.set(name, value);
  }
  history.replaceState(null, "", url);
  dispatchEvent(new Event(CHANGED));
}

/** Follows the address, and opens links without loading the site again. */
export function useAddress(): Address {
  const [address, setAddress] = useState(readAddress);
  useEffect(() => {
    const end = new AbortController();
    const { signal } = end;
    const update = (): void => setAddress(readAddress());
    for (const type of ["popstate", CHANGED]) addEventListener(type, update, { signal });
    document.addEventListener("click", followLink, { signal });
    update();
    return () => end.abort();
  }, []);
  return address;
}

function readAddress(): Address {
  const parts = location.pathname.split("/").filter((part) => part !== "");
  return { parts: parts.map(decodePart), search: location.search, project: projectOfAddress() };
}

function decodePart(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function linkAt({ target }: Event): Element | undefined {
  return target instanceof Element ? (target.closest("a[href^='/']") ?? undefined) : undefined;
}

function followLink(event: MouseEvent): void {
  const link = linkAt(event);
  const opensElsewhere = event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
  if (link === undefined || opensElsewhere || event.defaultPrevented) return;
  event.preventDefault();
  navigate(link.getAttribute("href") ?? "");
  // One tab leads to the next.
  if (link instanceof HTMLElement && link.closest(".tabs") !== null) link.focus();
}
