/** Says on every page if the node does not answer, or has no majority of the servers and answers with old data. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { ComponentChildren } from "preact";
import { readDataTime } from "#wire/data-time.ts";
import { usePolled } from "../data/live-data.ts";
import { Failure, FrameFailure, Time } from "../parts/parts.tsx";

export function NodeStanding({ children }: { readonly children: ComponentChildren }) {
  const { value: timeMs, failure } = usePolled(async ({ projects }, { signal }) => {
    let dataTimeMs: number | undefined;
    const onHeader = (header: Headers): void => void (dataTimeMs = readDataTime(header));
    await projects.listProjects({ pageSize: 1 }, { signal, onHeader });
    return dataTimeMs;
  });
  return (
    <FrameFailure.Provider value={failure}>
      {failure === undefined ? null : (
        <Failure error={failure}>
          <p>This page shows what was known before. It continues by itself.</p>
        </Failure>
      )}
      {timeMs === undefined ? null : (
        <div class="notice" data-kind="failure" role="alert">
          <p>
            <strong>The node cannot reach a majority of the servers.</strong> Its data is from{" "}
            <Time at={timestampFromMs(timeMs)} />, and changes fail. The overview shows which server is missing.
          </p>
        </div>
      )}
      {children}
    </FrameFailure.Provider>
  );
}
