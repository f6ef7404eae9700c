/**
 * A node of 0.2.0 boots only images that have a kernel and its own runtime, and this release has neither to give. So
 * during the upgrade, a container image gets those of an image that 0.2.0 has imported. Upgraded nodes ignore them.
 */
import { BlixardError } from "#base/errors.ts";
import { type Image, ImageFileRole, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { findOptionsOfEarlierKernel } from "#model/image/guest-runtime.ts";
import type { CommandContext } from "../../context.ts";
import type { ImportFile } from "./image-source.ts";
import { withoutBytes } from "./stored-files.ts";

export interface EarlierKernel {
  /** The cluster has them already. */
  readonly files: readonly ImportFile[];
  readonly options: string;
}

/** Undefined: every node supplies a kernel itself. @throws BlixardError VERSION_UNSUPPORTED */
export async function findEarlierKernel({ node }: Pick<CommandContext, "node">): Promise<EarlierKernel | undefined> {
  const images = node.client(ImageService);
  if ((await images.listReusableFiles({})).nodesSupplyKernels) return undefined;
  let pageToken = "";
  do {
    const page = await images.listImages({ pageToken });
    const [found] = page.images.flatMap((image) => earlierKernelOf(image) ?? []);
    if (found !== undefined) return found;
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
  throw new BlixardError(
    "VERSION_UNSUPPORTED",
    "the cluster has a node of release 0.2, which needs a kernel in the image",
    {
      hint: "Finish the upgrade first. Or import one container image into the project with `blixard` of 0.2, whose kernel then serves the others too.",
    },
  );
}

function earlierKernelOf({ commandLine, files }: Image): EarlierKernel | undefined {
  const options = findOptionsOfEarlierKernel(commandLine);
  const boot = files.filter(({ role }) => role === ImageFileRole.KERNEL || role === ImageFileRole.INITRD);
  return options === undefined || boot.length < 2 ? undefined : { files: boot.map(withoutBytes), options };
}
