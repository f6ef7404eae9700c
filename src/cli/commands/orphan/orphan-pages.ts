/** Reads all pages of orphans. Without --project, of all projects: after the store was lost, it knows none of them. */
import { pagesOf } from "../../client/node-connection.ts";
import { create } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import {
  type ListOrphansResponse,
  ListOrphansResponseSchema,
  type OrphanService,
} from "#gen/api/blixard/v1/orphan_pb.ts";
import { projectOrDefault } from "#model/project.ts";

export async function listAllOrphans(
  service: Client<typeof OrphanService>,
  project: string | undefined,
  signal: AbortSignal,
): Promise<ListOrphansResponse> {
  const all = create(ListOrphansResponseSchema);
  const pages = pagesOf((pageToken) => service.listOrphans({ allProjects: true, pageToken }, { signal }));
  for await (const page of pages)
    all.orphans.push(
      ...page.orphans.filter((orphan) => project === undefined || projectOrDefault(orphan.project) === project),
    );
  return all;
}
