/** The labels by which the cluster recognises what a Compose file has declared. */

/** A VM, a group or a job has its own name in this label. */
export const SERVICE_LABEL = "compose.service";
/** A VM or a job with volumes has the name of its stack in this label. For backup policies, its volumes have it too. */
export const DATA_LABEL = "compose.data";
/** The VM of `compose run` has the name of its stack in this label. */
export const RUN_LABEL = "compose.run";
/** Where rules keep services apart, each has a label for each of its networks. The label's key begins like this. */
export const NETWORK_LABEL_PREFIX = "compose.net.";
/** A volume has its key in this label, unless its name is the key. See `cli/compose/translate/volume-names.ts`. */
export const VOLUME_KEY_LABEL = "compose.key";
/** A volume with a key has this label if the file gives it no name and no folder. */
export const ANONYMOUS_LABEL = "compose.anonymous";

export function keyOfVolume({ name, labels }: { name: string; labels: Readonly<Record<string, string>> }): string {
  return labels[VOLUME_KEY_LABEL] ?? name;
}
