/** Frame of all pages: navigation, the page for the address, and the data that pages share. */
import { Fragment } from "preact";
import { useCallback, useEffect, useMemo, useRef, useState } from "preact/hooks";
import { allKinds } from "#kinds/all-kinds.ts";
import { projectKind } from "#kinds/project.ts";
import { DataAge } from "./data-age.tsx";
import { useVms } from "./live-data.ts";
import { createNodeCalls } from "./node-calls.ts";
import { NodePage } from "./node-page.tsx";
import { ObjectPage, ObjectsPage, titleOf } from "./object-pages.tsx";
import { OverviewPage } from "./overview-page.tsx";
import type { PageProps } from "./page-props.ts";
import { Clock, CommandLine, Failure, Outdated } from "./parts.tsx";
import { keepProject, projectOfAddress, ProjectSwitcher } from "./project-switcher.tsx";
import { VmPage } from "./vm-page.tsx";
import { VmsPage } from "./vms-page.tsx";

interface Address {
  readonly path: string;
  readonly search: string;
  readonly project: string;
}

/** Of pages without a name in their address. */
const TITLES: ReadonlyMap<string, string> = new Map([
  ["", "Overview"],
  ["vms", "VMs"],
  ...allKinds.map((kind) => [kind.plural, titleOf(kind)] as const),
]);

export function App() {
  const [address, setAddress] = useState(readAddress);
  const [isSessionOver, setSessionOver] = useState(false);
  const { project } = address;
  const calls = useMemo(() => createNodeCalls(project, () => setSessionOver(true)), [project]);
  const main = useRef<HTMLElement>(null);
  const [noun = "", encodedName = "", ...rest] = address.path.split("/").slice(1);
  const name = decodeName(encodedName);
  const showsAll = noun !== "vms" || name === "";
  const all = useVms(calls, "", showsAll && !isSessionOver, noun === "nodes");
  const setSearch = useCallback((search: string) => {
    history.replaceState(null, "", keepProject(`${location.pathname}${search}`));
    setAddress(readAddress());
  }, []);
  const chooseProject = useCallback((chosen: string, isFirst: boolean) => {
    // A name in the address means something else in another project.
    const list = location.pathname.startsWith("/nodes/") ? "/" : `/${location.pathname.split("/")[1] ?? ""}`;
    if (isFirst) history.replaceState(null, "", keepProject(`${location.pathname}${location.search}`, chosen));
    else history.pushState(null, "", keepProject(list, chosen));
    setAddress(readAddress());
  }, []);

  useEffect(() => {
    const onClick = (event: MouseEvent): void => {
      const target = linkTarget(event);
      if (target === undefined) return;
      event.preventDefault();
      history.pushState(null, "", keepProject(target));
      setAddress(readAddress());
      scrollTo(0, 0);
      // Screen readers continue on the new page.
      main.current?.focus({ preventScroll: true });
    };
    const onBack = (): void => setAddress(readAddress());
    document.addEventListener("click", onClick);
    for (const type of LINK_EVENTS) document.addEventListener(type, completeLink);
    addEventListener("popstate", onBack);
    return () => {
      document.removeEventListener("click", onClick);
      for (const type of LINK_EVENTS) document.removeEventListener(type, completeLink);
      removeEventListener("popstate", onBack);
    };
  }, []);

  useEffect(() => {
    const title = name || TITLES.get(noun) || "Not found";
    document.title = `${title} · Blixard`;
  }, [noun, name]);

  const props: PageProps = { calls, all, search: address.search, setSearch };
  const page = (() => {
    if (isSessionOver) return <SessionOver />;
    if (rest.length > 0) return <NotFound />;
    if (noun === "" && name === "") return <OverviewPage {...props} />;
    if (noun === "vms") return name === "" ? <VmsPage {...props} /> : <VmPage key={name} {...props} name={name} />;
    if (noun === "nodes" && name !== "") return <NodePage key={name} {...props} id={name} />;
    const kind = allKinds.find(({ plural }) => plural === noun);
    if (kind === undefined) return <NotFound />;
    return name === "" ? <ObjectsPage {...props} kind={kind} /> : <ObjectPage {...props} kind={kind} name={name} />;
  })();
  return (
    <Clock>
      <a class="skip" href="#main">
        Skip to the content
      </a>
      <header class="top" key={project}>
        <a class="brand" href="/">
          <img src="/icon.svg" alt="" width="24" height="24" />
          Blixard
        </a>
        <nav aria-label="Pages">
          {[...TITLES]
            .filter(([path]) => path !== projectKind.plural || project !== "")
            .map(([path, title]) => (
              <a key={path} href={`/${path}`} aria-current={noun === path ? "page" : undefined}>
                {title}
              </a>
            ))}
        </nav>
        {isSessionOver ? null : <ProjectSwitcher calls={calls} project={project} onChoose={chooseProject} />}
      </header>
      <main id="main" ref={main} tabIndex={-1}>
        {isSessionOver ? null : <DataAge calls={calls} />}
        {all.failure === undefined || !showsAll || isSessionOver ? null : all.vms === undefined ? (
          <Failure error={all.failure} />
        ) : (
          <Outdated error={all.failure} />
        )}
        <Fragment key={project}>{page}</Fragment>
      </main>
    </Clock>
  );
}

function readAddress(): Address {
  return { path: location.pathname.replace(/(?<=.)\/+$/, ""), search: location.search, project: projectOfAddress() };
}

/** One of them comes before a link is opened in another tab, or copied. */
const LINK_EVENTS = ["pointerdown", "focusin"] as const;

function completeLink({ target }: Event): void {
  const link = target instanceof Element ? target.closest("a") : null;
  const path = link?.getAttribute("href");
  if (path?.startsWith("/") === true) link?.setAttribute("href", keepProject(path));
}

function decodeName(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Path of a link that this page can open by itself. */
function linkTarget(event: MouseEvent): string | undefined {
  const link = event.target instanceof Element ? event.target.closest("a") : null;
  const opensElsewhere = event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
  if (link === null || opensElsewhere || event.defaultPrevented || link.origin !== location.origin) return undefined;
  return link.hash === "" ? `${link.pathname}${link.search}` : undefined;
}

function NotFound() {
  return (
    <div class="empty">
      <h1>There is no such page</h1>
      <p>
        <a href="/">Go to the overview</a>
      </p>
    </div>
  );
}

function SessionOver() {
  return (
    <div class="empty">
      <h1>Open the link from your terminal</h1>
      <p>
        This browser has no session, or it has ended. Each link works once. A new one is in the terminal where the
        console runs. If it does not run any more, start it again:
      </p>
      <CommandLine>blixard ui</CommandLine>
    </div>
  );
}
