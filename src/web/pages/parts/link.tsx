/** Every link between pages. Its address names the project, so it also works in another tab, and for somebody else. */
import type { HTMLAttributes } from "preact";
import { keepProject } from "../data/address.ts";

export function Link({
  href,
  ...attributes
}: Omit<HTMLAttributes<HTMLAnchorElement>, "role"> & { readonly href: string }) {
  return <a {...attributes} href={keepProject(href)} />;
}
