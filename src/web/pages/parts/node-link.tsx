/** The name of a node, as a link for those who may open its page. */
import { nodePath } from "#view/paths.ts";
import { useSeesNodes } from "../data/caller.ts";
import { Link } from "./link.tsx";

export function NodeLink({ id }: { readonly id: string }) {
  const seesNodes = useSeesNodes();
  if (id === "") return null;
  return seesNodes ? (
    <Link class="word" href={nodePath(id)}>
      {id}
    </Link>
  ) : (
    <span class="word">{id}</span>
  );
}
