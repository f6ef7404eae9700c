/** Puts the console together: the frame, and the page for the address. */
import { type ComponentChildren, Fragment, type FunctionComponent } from "preact";
import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";
import { allKinds } from "#kinds/all-kinds.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { objectPath } from "#view/paths.ts";
import { AppliesPage, ApplyPage } from "./apply/apply-pages.tsx";
import { BackupPage, BackupsPage } from "./backup/backups.tsx";
import { type Address, useAddress } from "./data/address.ts";
import { usePolled } from "./data/live-data.ts";
import { Calls, createNodeCalls } from "./data/node-calls.ts";
import { rememberPage } from "./data/session.ts";
import { Navigation, titleOfPath } from "./frame/navigation.tsx";
import { NodeStanding } from "./frame/node-standing.tsx";
import { ReleasePage } from "./group/release-page.tsx";
import { ImagesPage, TemplatePage, TemplatesPage } from "./image/image-pages.tsx";
import { NetworkDetails } from "./network/network-details.tsx";
import { ClusterPage } from "./node/cluster-page.tsx";
import { DoctorPage } from "./node/doctor-page.tsx";
import { NodePage } from "./node/node-page.tsx";
import { NodesPage } from "./node/node-table.tsx";
import { ObjectPage, ObjectsPage } from "./object/object-pages.tsx";
import { TrashPage } from "./object/trash-page.tsx";
import { OverviewPage } from "./overview/overview-page.tsx";
import { Link } from "./parts/link.tsx";
import { SeesNodes } from "./parts/node-link.tsx";
import { Clock, CommandLine, Empty } from "./parts/parts.tsx";
import { TracePage, TracesPage } from "./trace/trace-pages.tsx";
import { CreatePage } from "./vm/create-page.tsx";
import { SnapshotsPage } from "./vm/snapshots.tsx";
import { isVmTab, VmPage } from "./vm/vm-page.tsx";
import { VmsPage } from "./vm/vms-page.tsx";

/** Roles seldom change. */
const ROLE_INTERVAL_MS = 600_000;

/** These pages have one word as their address. So have the lists of kinds. */
const pages = new Map<string, FunctionComponent<{ readonly search: string }>>([
  ["", OverviewPage],
  ["vms", VmsPage],
  ["create", CreatePage],
  ["images", ImagesPage],
  ["templates", TemplatesPage],
  ["snapshots", SnapshotsPage],
  ["backups", BackupsPage],
  ["trash", TrashPage],
  ["applies", AppliesPage],
  ["traces", TracesPage],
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
  const { failure } = usePolled(({ cluster }, call) => cluster.getClusterStatus({}, call), {
    intervalMs: ROLE_INTERVAL_MS,
  });
  return (
    <SeesNodes.Provider value={failure?.code !== "PERMISSION_DENIED"}>
      <a class="skip" href="#main">
        Skip to the content
      </a>
      <Navigation address={address} />
      <main id="main" tabIndex={-1}>
        <NodeStanding>
          <Fragment key={`${project}/${noun}/${name}`}>{pageOf(address) ?? <NotFound />}</Fragment>
        </NodeStanding>
      </main>
    </SeesNodes.Provider>
  );
}

/** Undefined if there is no such page. */
function pageOf({ parts, search }: Address): ComponentChildren {
  const [noun = "", name, tab = "", ...rest] = parts;
  if (noun === "vms" && name !== undefined && isVmTab(tab) && rest.length === 0)
    return <VmPage name={name} tab={tab} search={search} />;
  if (noun === "groups" && name !== undefined && /^\d{1,10}$/.test(tab) && rest.length === 0)
    return <ReleasePage name={name} number={Number(tab)} />;
  if (tab !== "") return undefined;
  const kind = allKinds.find((each) => objectPath(each) === `/${noun}`);
  if (name !== undefined) {
    if (noun === "nodes") return <NodePage id={name} search={search} />;
    if (noun === "traces") return <TracePage traceId={name} />;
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
