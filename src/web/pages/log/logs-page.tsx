/** The logs of several services together, usually at the time of one request. */
import { MAXIMUM_LOG_SOURCES } from "#view/log/trace-logs.ts";
import { tracePath } from "#view/paths.ts";
import { parameterOf } from "../data/address.ts";
import { Link } from "../parts/link.tsx";
import { Empty, PageHeader } from "../parts/parts.tsx";
import { Logs } from "./logs.tsx";

export function LogsPage() {
  const sources = [...new Set(parameterOf("of").split(",").filter(Boolean))].slice(0, MAXIMUM_LOG_SOURCES);
  const traceId = parameterOf("trace");
  return (
    <>
      <PageHeader title={traceId === "" ? "Logs" : "Logs around a request"}>
        <p class="muted">
          {sources.join(", ")}{" "}
          {traceId !== "" && (
            <>
              · <Link href={tracePath(traceId)}>Show its trace</Link>
            </>
          )}
        </p>
      </PageHeader>
      {sources.length === 0 ? <Empty>A trace leads here, and so names the services.</Empty> : <Logs source={sources} />}
    </>
  );
}
