/** The findings of `node doctor` and `telemetry doctor`, for one node or all. They run only on request. */
import { useEffect, useRef, useState } from "preact/hooks";
import { type DiagnoseNodeResponse, NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { CheckOutcome, type TelemetryCheck } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { countText } from "#view/counts.ts";
import { enumText } from "#view/enum-text.ts";
import { setParameters } from "../data/address.ts";
import { useMay } from "../data/caller.ts";
import { type Loading, usePolled } from "../data/live-data.ts";
import { toFailure, useCalls } from "../data/node-calls.ts";
import {
  Failure,
  Loaded,
  NotAllowed,
  PageHeader,
  Paragraph,
  Section,
  Select,
  Sentence,
  StateMark,
} from "../parts/parts.tsx";
import { type Column, Table } from "../parts/table.tsx";

const CONCURRENT_NODES = 3;
const INTERVAL_MS = 30_000;

type Result = Loading<DiagnoseNodeResponse>;

export function DoctorPage({ search }: { readonly search: string }) {
  const isAllowed = useMay()(NodeService.method.diagnoseNode);
  return (
    <>
      <PageHeader title="Doctor">
        <p class="muted">
          Checks a node's machine and its telemetry. It starts a test guest and sends test signals, but disturbs no VM.
        </p>
      </PageHeader>
      {isAllowed ? <Doctor search={search} /> : <NotAllowed what="run these checks" />}
    </>
  );
}

function Doctor({ search }: { readonly search: string }) {
  const calls = useCalls();
  const all = usePolled(({ nodes }, call) => nodes.listNodes({}, call), { intervalMs: INTERVAL_MS });
  const chosen = new URLSearchParams(search).get("node") ?? "";
  const [results, setResults] = useState<ReadonlyMap<string, Result>>(new Map());
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);

  function run(nodeIds: readonly string[]): void {
    running.current?.abort();
    const { signal } = (running.current = new AbortController());
    setResults(new Map());
    void forEachConcurrently(nodeIds, CONCURRENT_NODES, async (node) => {
      const show = ({ value, failure }: Partial<Result>): void => {
        if (!signal.aborted) setResults((last) => new Map(last).set(node, { value, failure }));
      };
      show({});
      await calls.nodes.diagnoseNode({ node }, { signal }).then(
        (value) => show({ value }),
        (error: unknown) => show({ failure: toFailure(error) }),
      );
    });
  }

  return (
    <>
      <Loaded of={all}>
        {({ nodes }) => {
          const ids = nodes.filter(({ removed }) => !removed).map(({ id }) => id);
          const choices = [...new Set(["", ...ids, chosen])].map((id) => [id, id || "All nodes"] as const);
          const choose = (id: string): void => setParameters({ node: id });
          return (
            <div class="filters">
              <Select label="Node" choices={choices} chosen={chosen} onChoose={choose} />
              <button type="button" class="primary" onClick={() => run(chosen === "" ? ids : [chosen])}>
                Run the checks
              </button>
            </div>
          );
        }}
      </Loaded>
      {[...results].map(([id, { value, failure }]) => (
        <Section key={id} title={id}>
          {failure === undefined ? null : <Failure error={failure} />}
          <div role="status">
            {value === undefined ? (
              failure === undefined && <p class="muted">Checking…</p>
            ) : (
              <Counts checks={checksOf(value)} />
            )}
          </div>
          {value === undefined ? null : <Findings id={id} checks={checksOf(value)} />}
        </Section>
      ))}
    </>
  );
}

function checksOf({ hostChecks, telemetryChecks }: DiagnoseNodeResponse): readonly TelemetryCheck[] {
  return [...hostChecks, ...telemetryChecks];
}

function Counts({ checks }: { readonly checks: readonly TelemetryCheck[] }) {
  const count = (wanted: CheckOutcome): number => checks.filter(({ outcome }) => outcome === wanted).length;
  return (
    <p>
      {count(CheckOutcome.FAILED)} failed, {countText(count(CheckOutcome.WARNING), "warning")}, {count(CheckOutcome.OK)}{" "}
      ok, {count(CheckOutcome.SKIPPED)} skipped.
    </p>
  );
}

function Findings({ id, checks }: { readonly id: string; readonly checks: readonly TelemetryCheck[] }) {
  const findings = [CheckOutcome.FAILED, CheckOutcome.WARNING].flatMap((wanted) =>
    checks.filter(({ outcome }) => outcome === wanted),
  );
  return (
    <>
      {findings.length === 0 ? null : (
        <ul class="problems">
          {findings.map(({ outcome, message, finding, fix }, index) => (
            <li key={index} data-kind={outcome === CheckOutcome.FAILED ? "failure" : "warning"}>
              <h3>
                <Sentence text={message} />
              </h3>
              <code>{finding}</code>
              <Paragraph text={fix} />
            </li>
          ))}
        </ul>
      )}
      <details>
        <summary>All checks</summary>
        <Table
          label={`Checks of ${id}`}
          columns={columns}
          rows={checks}
          keyOf={(check) => String(checks.indexOf(check))}
        />
      </details>
    </>
  );
}

const marks: Readonly<Record<string, string>> = { ok: "running", skipped: "stopped" };

const columns: readonly Column<TelemetryCheck>[] = [
  {
    title: "Outcome",
    cell: ({ outcome }) => {
      const word = enumText(CheckOutcome, outcome);
      return <StateMark state={word} kind={marks[word] ?? word} />;
    },
  },
  { title: "Subject", shownFrom: "wide", cell: ({ target }) => target },
  { title: "Check", shownFrom: "medium", cell: ({ step, signal }) => `${step} ${signal}` },
  { title: "Result", kind: "prose", cell: ({ message }) => <Sentence text={message} /> },
];
