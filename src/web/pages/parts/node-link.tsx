/** Users of single projects know the names of nodes, but may not open their pages. */
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { nodePath } from "#view/paths.ts";
import { Link } from "./link.tsx";

export const SeesNodes = createContext(true);

export function NodeLink({ id }: { readonly id: string }) {
  const seesNodes = useContext(SeesNodes);
  if (id === "") return null;
  return seesNodes ? (
    <Link class="word" href={nodePath(id)}>
      {id}
    </Link>
  ) : (
    <span class="word">{id}</span>
  );
}
