/** The options with which a user accepts that data is deleted, or that a program no longer finds it. */
import { anyText, flag, type OptionValues, repeated } from "../../command.ts";

export const deletionOptions = {
  deleteData: repeated(
    "NAME",
    "Accept that this volume, or this VM with its persistent disks, is deleted. Its data goes to the trash. Otherwise, a volume with data stays.",
    anyText,
  ),
  deleteDisks: flag("Without --delete-data, accept that for all that the plan deletes."),
};

export const consentOptions = {
  ...deletionOptions,
  leaveData: repeated(
    "NAME",
    "Accept that programs no longer find this volume, or a disk of this VM, where they had it. It keeps its data.",
    anyText,
  ),
  swapVolumes: flag("Without --leave-data, accept that for all that the plan names."),
};

/** Returns the fields of an apply's header, or of a request for an undo. */
export function consentOf({ deleteData, deleteDisks, leaveData, swapVolumes }: OptionValues<typeof consentOptions>) {
  return { deleteData, deleteDisks, leaveData, swapVolumes };
}
