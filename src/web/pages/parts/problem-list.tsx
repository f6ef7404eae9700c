/** Problems with their reasons. Each leads to its page, in its own project. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { countText } from "#view/counts.ts";
import { inProject } from "#view/paths.ts";
import type { Problem } from "#view/problems.ts";
import { parameterOf, projectOfAddress, setParameters } from "../data/address.ts";
import { Link } from "./link.tsx";
import { Paragraph, Section, Time } from "./parts.tsx";

const SHOWN_AT_FIRST = 20;

export function ProblemList({ problems }: { readonly problems: readonly Problem[] }) {
  if (problems.length === 0) return null;
  const shown = parameterOf("problems") === "all" ? problems : problems.slice(0, SHOWN_AT_FIRST);
  return (
    <Section title={countText(problems.length, "problem")}>
      <ul class="problems">
        {shown.map((problem) => (
          <Item key={problem.id} {...problem} />
        ))}
      </ul>
      {shown.length === problems.length ? null : (
        <button type="button" onClick={() => setParameters({ problems: "all" })}>
          Show {problems.length - shown.length} more
        </button>
      )}
    </Section>
  );
}

function Item({ severity, title, reason, path, project = "", sinceMs }: Problem) {
  // People who have only the default project never see its name.
  const named = project === DEFAULT_PROJECT && projectOfAddress() === "" ? "" : project;
  return (
    <li data-kind={severity}>
      <h3>
        {path === location.pathname ? title : <Link href={inProject(path, named)}>{title}</Link>}{" "}
        {named === "" ? null : <span class="tag">project {named}</span>}
      </h3>
      {sinceMs === undefined ? null : <Time at={timestampFromMs(Math.round(sinceMs))} />}
      <Paragraph text={reason} />
    </li>
  );
}
