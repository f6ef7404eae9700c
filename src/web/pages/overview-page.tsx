/** What needs attention, then the nodes. */
import { toleranceText } from "#view/cluster-texts.ts";
import { listProblems, type Problem } from "#view/problems.ts";
import { countStates } from "#view/vm-selection.ts";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { PageProps } from "./page-props.ts";
import { usePolled } from "./live-data.ts";
import { NodeTable } from "./node-table.tsx";
import { Failure, Loading, Section, Sentence, StateMark, Time } from "./parts.tsx";
import { projectOfAddress } from "./project-switcher.tsx";
import { NoVms, VmsPage } from "./vms-page.tsx";

const INTERVAL_MS = 4_000;
const SHOWN_PROBLEMS = 20;

export function OverviewPage(props: PageProps) {
  const { calls, all } = props;
  const nodes = usePolled((signal) => calls.nodes.listNodes({}, { signal }), { key: "nodes", intervalMs: INTERVAL_MS });
  const cluster = usePolled((signal) => calls.cluster.getClusterStatus({}, { signal }), {
    key: "cluster",
    intervalMs: INTERVAL_MS,
  });
  const ownFailure = nodes.failure ?? cluster.failure;
  // Users of single projects do not see the cluster.
  if (ownFailure?.code === "PERMISSION_DENIED") return <VmsPage {...props} />;
  // Usually, all calls fail for the same reason, which is shown already.
  const failure = all.failure === undefined && ownFailure !== undefined ? <Failure error={ownFailure} /> : null;
  if (all.vms === undefined || nodes.value === undefined || cluster.value === undefined)
    return failure ?? (all.failure === undefined ? <Loading /> : null);
  const problems = listProblems({ vms: all.vms.values(), nodes: nodes.value.nodes, cluster: cluster.value });
  return (
    <>
      <h1>Cluster {cluster.value.name}</h1>
      {failure}
      {/* With old data, nobody knows that there is no problem. */}
      {problems.length === 0 && (all.failure ?? ownFailure) !== undefined ? null : <Problems problems={problems} />}
      {all.vms.size === 0 ? (
        <NoVms />
      ) : (
        <Section title="VMs">
          <ul class="counts">
            {countStates(all.vms.values()).map(([state, count]) => (
              <li key={state}>
                <a href={`/vms?state=${state}`}>
                  <strong>{count.toLocaleString("en")}</strong> <StateMark state={state} />
                </a>
              </li>
            ))}
          </ul>
        </Section>
      )}
      <Section title="Nodes" aside={<Tolerance text={toleranceText(cluster.value)} />}>
        <NodeTable nodes={nodes.value.nodes} cluster={cluster.value} />
      </Section>
    </>
  );
}

function Tolerance({ text }: { readonly text: string }) {
  return (
    <p>
      <Sentence text={`The cluster tolerates ${text}.`} />
    </p>
  );
}

function Problems({ problems }: { readonly problems: readonly Problem[] }) {
  const project = projectOfAddress();
  if (problems.length === 0)
    return (
      <p class="notice" data-kind="fine">
        <strong>No problems.</strong> Every node responds, and every VM{project === "" ? "" : ` of project ${project}`}{" "}
        is in the state that was requested.
      </p>
    );
  return (
    <Section title={problems.length === 1 ? "1 problem" : `${problems.length} problems`}>
      <ul class="problems">
        {problems.slice(0, SHOWN_PROBLEMS).map(({ id, severity, title, reason, path, sinceMs }) => (
          <li key={id} data-kind={severity}>
            <h3>{path === undefined ? title : <a href={path}>{title}</a>}</h3>
            {sinceMs === undefined ? null : <Time at={timestampFromMs(Math.round(sinceMs))} />}
            <p>
              <Sentence text={reason} />
            </p>
          </li>
        ))}
      </ul>
      {problems.length <= SHOWN_PROBLEMS ? null : <p>{problems.length - SHOWN_PROBLEMS} more are not shown.</p>}
    </Section>
  );
}
