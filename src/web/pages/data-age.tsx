/** Says so if the node cannot reach a majority of the servers, and answers with what it knew before. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { readDataTime } from "#wire/data-time.ts";
import { usePolled } from "./live-data.ts";
import type { NodeCalls } from "./node-calls.ts";
import { Time } from "./parts.tsx";

const INTERVAL_MS = 5_000;

export function DataAge({ calls }: { readonly calls: NodeCalls }) {
  const { value: timeMs } = usePolled(
    async (signal) => {
      let dataTimeMs: number | undefined;
      const onHeader = (header: Headers): void => void (dataTimeMs = readDataTime(header));
      await calls.projects.listProjects({ pageSize: 1 }, { signal, onHeader });
      return dataTimeMs;
    },
    { key: "age", intervalMs: INTERVAL_MS },
  );
  if (timeMs === undefined) return null;
  return (
    <div class="notice" data-kind="failure" role="alert">
      <p>
        <strong>The node cannot reach a majority of the servers.</strong> Its data is from{" "}
        <Time at={timestampFromMs(timeMs)} />, and changes fail. The overview shows which server is missing.
      </p>
    </div>
  );
}
