/** Reads what a translation needs to know about the volumes of the cluster. */
import type { Client } from "@connectrpc/connect";
import type { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { StoredVolume } from "./translate/volume-names.ts";

type Listed = Omit<StoredVolume, "isOfStack">;

/** @param project is empty for the caller's default */
export async function listStoredVolumes(
  client: Client<typeof VolumeService>,
  project: string,
): Promise<readonly Listed[]> {
  const volumes: Listed[] = [];
  try {
    let pageToken = "";
    do {
      const page = await client.listVolumes({ project, pageToken });
      volumes.push(
        ...page.items.flatMap(({ metadata }) => (metadata ? { name: metadata.name, labels: metadata.labels } : [])),
      );
      pageToken = page.nextPageToken;
    } while (pageToken !== "");
  } catch (error) {
    // The apply creates the project, or says that it is missing. After any other error, volumes would seem to be new.
    if (fromRpcError(error).code !== "OBJECT_NOT_FOUND") throw error;
  }
  return volumes;
}
