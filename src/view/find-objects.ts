/** Decides which objects a search finds. Pure. */
import { isMessage } from "@bufbuild/protobuf";
import { CertificateSchema } from "#gen/api/blixard/v1/certificate_pb.ts";
import { RouteSchema } from "#gen/api/blixard/v1/route_pb.ts";
import { ServiceSchema } from "#gen/api/blixard/v1/service_pb.ts";
import type { ObjectOf } from "#kinds/kind.ts";
import { parseSearchText, type SearchText } from "./search-text.ts";

/** People paste whole URLs. Only the host is searched, and the query is not a label. @throws as `parseSearchText` */
export function parseFindText(typed: string): SearchText {
  const host = /^https?:\/\//i.test(typed.trim()) ? URL.parse(typed.trim())?.hostname : undefined;
  const { labels, text } = parseSearchText(host ?? typed);
  return { labels, text: text.toLowerCase() };
}

/** Returns the host names and addresses at which clients reach an object. */
export function addressesOf(object: ObjectOf): readonly string[] {
  if (isMessage(object, RouteSchema)) return [object.spec?.host ?? "", ...(object.spec?.aliases ?? [])];
  if (isMessage(object, CertificateSchema)) return object.spec?.hosts ?? [];
  if (isMessage(object, ServiceSchema))
    return [object.assigned?.address, object.spec?.address].flatMap((each) => each || []);
  return [];
}

export function isFound(object: ObjectOf, text: string): boolean {
  const { id, name } = object.metadata;
  const covers = (address: string): boolean => address.includes(text) || address === text.replace(/^[^.]+/, "*");
  return name.includes(text) || id === text || addressesOf(object).some(covers);
}
