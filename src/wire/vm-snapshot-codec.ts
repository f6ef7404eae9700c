/** Maps a snapshot to its message. */
import { VmSnapshotSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import type { VmSnapshot } from "#disks/rules/vm-snapshot.ts";
import { snapshotGuestCodec } from "./enum-codec.ts";
import { omitEmpty, orElse } from "./field-rules.ts";
import { mapModel } from "./mapping.ts";

export const vmSnapshotMapping = mapModel<VmSnapshot>().to(VmSnapshotSchema, {
  createTime: { property: "timeMs" },
  missingDisks: omitEmpty(),
  image: omitEmpty(),
  guest: orElse(snapshotGuestCodec, "running"),
});
