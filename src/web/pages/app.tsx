/** Puts the console together: the frame, and the page for the address. */
import { type ComponentChildren, Fragment, type FunctionComponent } from "preact";
import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";
import { allKinds } from "#kinds/all-kinds.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { objectPath } from "#view/paths.ts";
import { AppliesPage, ApplyPage } from "./apply/apply-pages.tsx";
import { BackupPage, BackupsPage } from "./backup/backups.tsx";
import { CallsPage } from "./call/calls-page.tsx";
import { type Address, useAddress } from "./data/address.ts";
import { CallerContext, UNKNOWN_CALLER, useLoadedCaller } from "./data/caller.ts";
import { Calls, createNodeCalls } from "./data/node-calls.ts";
import { rememberPage } from "./data/session.ts";
import { FindPage } from "./find/find-page.tsx";
import { Navigation, titleOfPath } from "./frame/navigation.tsx";
import { NodeStanding } from "./frame/node-standing.tsx";
import { ReleasePage } from "./group/release-page.tsx";
import { ImagesPage, TemplatePage, TemplatesPage } from "./image/image-pages.tsx";
import { LogsPage } from "./log/logs-page.tsx";
import { NetworkDetails } from "./network/network-details.tsx";
import { ClusterPage } from "./node/cluster-page.tsx";
import { DoctorPage } from "./node/doctor-page.tsx";
import { NodePage } from "./node/node-page.tsx";
import { NodesPage } from "./node/node-table.tsx";
import { ObjectPage, ObjectsPage } from "./object/object-pages.tsx";
import { TrashPage } from "./object/trash-page.tsx";
import { OverviewPage } from "./overview/overview-page.tsx";
import { Link } from "./parts/link.tsx";
import { Clock, CommandLine, Empty, Waiting } from "./parts/parts.tsx";
import { Results } from "./parts/results.tsx";
import { ProblemsPage } from "./problem/problems-page.tsx";
import { StackPage, StacksPage } from "./stack/stack-pages.tsx";
import { TracesPage } from "./trace/trace-list.tsx";
import { TracePage } from "./trace/trace-page.tsx";
import { CreatePage } from "./vm/create-page.tsx";
import { SnapshotsPage } from "./vm/snapshots.tsx";
import { isVmTab, VmPage } from "./vm/vm-page.tsx";
import { VmsPage } from "./vm/vms-page.tsx";

/** These pages have one word as their address. So have the lists of kinds. */
const pages = new Map<string, FunctionComponent<{ readonly search: string }>>([
  ["", OverviewPage],
  ["problems", ProblemsPage],
  ["find", FindPage],
  ["vms", VmsPage],
  ["create", CreatePage],
  ["images", ImagesPage],
  ["templates", TemplatesPage],
  ["snapshots", SnapshotsPage],
  ["backups", BackupsPage],
  ["trash", TrashPage],
  ["stacks", StacksPage],
  ["applies", AppliesPage],
  ["calls", CallsPage],
  ["traces", TracesPage],
  ["logs", LogsPage],
  ["nodes", NodesPage],
  ["cluster", ClusterPage],
  ["doctor", DoctorPage],
]);

export function App() {
  const address = useAddress();
  const [isSessionOver, setSessionOver] = useState(false);
  const { project } = address;
  const calls = useMemo(() => createNodeCalls(project, () => setSessionOver(true)), [project]);
  if (isSessionOver) return <SessionOver />;
  return (
    <Calls.Provider value={calls}>
      <Clock>
        <Console address={address} />
      </Clock>
    </Calls.Provider>
  );
}

function Console({ address }: { readonly address: Address }) {
  const { parts, project } = address;
  const [noun = "", name] = parts;
  useEffect(() => {
    document.title = `${name ?? titleOfPath(`/${noun}`)} · Blixard`;
  }, [noun, name]);
  const caller = useLoadedCaller();
  // A page that began earlier would make calls that its user may not make, and each is a line in the audit log.
  const page = (caller.value ?? caller.failure) === undefined ? <Waiting /> : (pageOf(address) ?? <NotFound />);
  return (
    <CallerContext.Provider value={caller.value ?? UNKNOWN_CALLER}>
      <a class="skip" href="#main">
        Skip to the content
      </a>
      <Navigation address={address} />
      <main id="main" tabIndex={-1}>
        <NodeStanding>
          <Results>
            <Fragment key={`${project}/${noun}/${name}`}>{page}</Fragment>
          </Results>
        </NodeStanding>
      </main>
    </CallerContext.Provider>
  );
}

/** Undefined if there is no such page. */
function pageOf({ parts, search }: Address): ComponentChildren {
  const [noun = "", name, tab = "", ...rest] = parts;
  if (noun === "vms" && name !== undefined && isVmTab(tab) && rest.length === 0)
    return <VmPage name={name} tab={tab} />;
  if (noun === "groups" && name !== undefined && /^\d{1,10}$/.test(tab) && rest.length === 0)
    return <ReleasePage name={name} number={Number(tab)} />;
  if (tab !== "") return undefined;
  const kind = allKinds.find((each) => objectPath(each) === `/${noun}`);
  if (name !== undefined) {
    if (noun === "nodes") return <NodePage id={name} search={search} />;
    if (noun === "traces") return <TracePage traceId={name} />;
    if (noun === "stacks") return <StackPage id={name} />;
    if (noun === "applies") return <ApplyPage id={name} />;
    if (noun === "backups") return <BackupPage id={name} />;
    if (noun === "templates") return <TemplatePage name={name} />;
    const details = kind === networkKind ? <NetworkDetails name={name} /> : null;
    return kind && <ObjectPage kind={kind} name={name} details={details} />;
  }
  const Page = pages.get(noun);
  return Page === undefined ? kind && <ObjectsPage kind={kind} /> : <Page search={search} />;
}

function NotFound() {
  return (
    <Empty>
      <h1>There is no such page</h1>
      <Link href="/">Go to the overview</Link>
    </Empty>
  );
}

function SessionOver() {
  // The new link is opened in another tab, or in this one, where it may differ only after the `#`.
  useLayoutEffect(() => {
    rememberPage();
    for (const type of ["storage", "hashchange"]) addEventListener(type, () => location.reload());
  }, []);
  return (
    <main class="alone">
      <Empty>
        <h1>Open the link from your terminal</h1>
        <p>
          This browser has no session, or it has ended. Each link works once. A new one is in the terminal where the
          console runs. Open it, and this tab shows the page that you asked for. If the console does not run, start it:
        </p>
        <CommandLine>blixard ui</CommandLine>
      </Empty>
    </main>
  );
}
