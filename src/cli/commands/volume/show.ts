/** `blixard volume get` and `list`, which also say how full the volumes are. */
import { forEachConcurrently } from "#base/concurrency.ts";
import { UsageService } from "#gen/api/blixard/v1/usage_pb.ts";
import { qualifiedName, splitQualifiedName } from "#model/project.ts";
import { volumeKind, type VolumeObject } from "#kinds/declared/volume.ts";
import { spaceText, volumeSpaceWarnings } from "#view/file-system-texts.ts";
import { type Figure, type Figures, objectCommands } from "../object-commands.ts";

const CONCURRENT_CALLS = 8;
/** The rest matters most when a node is silent, so it does not wait longer for the figures. */
const READING_LIMIT_MS = 5_000;

const space: Figures = {
  title: "Space",
  async read({ node, printer, signal: interrupted }, objects) {
    const figures = new Map<string, Figure>();
    if (printer.format !== "table") return figures;
    const mounted = (objects as readonly VolumeObject[]).filter(
      ({ status }) => status?.state === "attached" && status.path !== "",
    );
    const byVm = Map.groupBy(mounted, ({ metadata, status }) =>
      qualifiedName({ project: metadata.project, name: status?.vm ?? "" }),
    );
    const signal = AbortSignal.any([interrupted, AbortSignal.timeout(READING_LIMIT_MS)]);
    await forEachConcurrently(byVm, CONCURRENT_CALLS, async ([qualified, volumes]) => {
      if (signal.aborted) return;
      const { project, name: vm } = splitQualifiedName(qualified);
      const usage = await node
        .client(UsageService)
        .getVmUsage({ vm, project }, { signal })
        .catch(() => undefined);
      for (const { metadata, spec, status } of volumes) {
        const found = usage?.fileSystems.find(({ mountPoint }) => mountPoint === status?.path);
        if (found === undefined) continue;
        const warnings = volumeSpaceWarnings({ name: metadata.name, project, sizeBytes: spec.sizeBytes }, found);
        figures.set(metadata.id, { text: spaceText(found), warnings });
      }
    });
    return figures;
  },
};

export const volumeGet = objectCommands.get(volumeKind, space);
export const volumeList = objectCommands.list(volumeKind, space);
