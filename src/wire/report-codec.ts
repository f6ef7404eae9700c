/** Maps what a node reports about migrations, disk copies and volumes. Each message has the fields of all its kinds. */
import {
  ChangeVolumeRequestSchema,
  DiskCopyChangeSchema,
  MigrationEndSchema,
} from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { invalid } from "#model/names.ts";
import type { DiskCopyChange } from "#disks/rules/disk-copy.ts";
import type { MigrationEnd } from "#model/vm/vm-migration.ts";
import { type VolumeChange, volumeChangeKinds } from "#disks/rules/vm-volumes.ts";
import type { Codec } from "./field-rules.ts";
import { mapModel } from "./mapping.ts";

export const migrationEndMapping = mapModel<MigrationEnd>().unionTo(MigrationEndSchema, {
  kind: kindOf(["arrived", "called_off"]),
});

export const diskCopyChangeMapping = mapModel<DiskCopyChange>().unionTo(DiskCopyChangeSchema, {
  kind: kindOf(["complete", "ended", "abandoned", "scrubbed"]),
});

export const volumeChangeMapping = mapModel<VolumeChange>().unionTo(ChangeVolumeRequestSchema, {
  kind: kindOf(volumeChangeKinds),
});

/** A report of an unknown kind is refused, because no other kind is harmless in its place. */
function kindOf<const Kind extends string>(kinds: readonly Kind[]): Codec<Kind, string> {
  return {
    toWire: (kind) => kind,
    fromWire(text) {
      const kind = kinds.find((known) => known === text);
      if (kind === undefined) throw invalid("kind", "the report is of an unknown kind", "Upgrade the servers first.");
      return kind;
    },
  };
}
