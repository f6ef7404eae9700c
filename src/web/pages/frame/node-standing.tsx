/** Says on every page if the node does not answer, or has no majority of the servers and answers with old data. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { ComponentChildren } from "preact";
import { type OldData, readOldData } from "#wire/data-time.ts";
import { usePolled } from "../data/live-data.ts";
import { Failure, FrameFailure, IsOutdated, Time } from "../parts/parts.tsx";

export function NodeStanding({ children }: { readonly children: ComponentChildren }) {
  const { value: old, failure } = usePolled(async ({ projects }, { signal }) => {
    let oldData: OldData | undefined;
    const onHeader = (header: Headers): void => void (oldData = readOldData(header));
    await projects.listProjects({ pageSize: 1 }, { signal, onHeader });
    return oldData;
  });
  return (
    <FrameFailure.Provider value={failure}>
      {failure === undefined ? null : (
        <Failure error={failure}>
          <p>This page shows what was known before. It continues by itself.</p>
        </Failure>
      )}
      {old === undefined ? null : (
        <div class="notice" data-kind="failure" role="alert">
          <p>
            <strong>{`${old.cause.charAt(0).toUpperCase()}${old.cause.slice(1)}.`}</strong> Its data is from{" "}
            <Time at={timestampFromMs(old.timeMs)} />, and changes fail. The overview shows which server is missing.
          </p>
        </div>
      )}
      <IsOutdated.Provider value={old !== undefined || failure !== undefined}>{children}</IsOutdated.Provider>
    </FrameFailure.Provider>
  );
}
